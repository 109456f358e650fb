const BARE_BOOT_ID_REGEXP = /^([0-9a-f]{8})([0-9a-f]{4})([0-9a-f]{4})([0-9a-f]{4})([0-9a-f]{12})$/;

/** Normalises a boot id to the kernel's format, with dashes; systemd's `%b` has none. */
export function kernelBootId(text: string): string {
  return text.trim().replace(BARE_BOOT_ID_REGEXP, "$1-$2-$3-$4-$5");
}
