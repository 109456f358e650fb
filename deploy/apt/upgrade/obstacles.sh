# Finds out why a device cannot have a trial. The updater knows the reasons; see contracts/devices/upgrade_trial.ts.

# The space that keeping the system must leave free, in KiB. The updater checks afterwards that the upgrade still fits.
SPARE_KIB=65536
# The least space that a file or a folder takes, in KiB.
BLOCK_KIB=4
BOOT_PACKAGES='linux-image-.*|initramfs-tools.*|dracut.*|grub.*|systemd|udev|libc6'

# set_obstacle REASON SENTENCE
set_obstacle() {
  obstacle=$1 cause=$2
  say "cannot undo this upgrade: $cause"
}

# Finds an obstacle that comes from how the device is built. Removing any other obstacle would not help such a device.
find_lasting_obstacle() {
  if is_raspberry_pi && ! has_boot_partition; then
    set_obstacle RaspberryPi 'the boot partition of this Raspberry Pi is /boot, which a rollback would have to rewrite'
  elif boots_copy_of_kernel; then
    set_obstacle KernelOutsideBoot 'the boot loader has its own copy of the kernel, which a rollback would leave in place'
  elif ! can_swap >"$work/why-not"; then
    set_obstacle UsrNotSwappable "$(cat "$work/why-not")"
  fi
}

# Prints a lasting obstacle as the fields of a record, and keeps nothing.
print_lasting_obstacle() {
  find_lasting_obstacle >&2
  for folder in "$root$KEPT" "$KEPT_DATABASE"; do
    rmdir -- "$folder/one" "$folder/other" "$folder" 2>/dev/null || true
  done
  [ -z "$obstacle" ] || printf 'obstacle=%s\ncause=%s\n' "$obstacle" "$cause"
}

find_obstacle() {
  find_lasting_obstacle
  [ -z "$obstacle" ] || return 0
  if ask_settings are_new_settings_in_place; then
    set_obstacle GuardFailed 'the settings of an earlier task have not had their trial yet'
  elif unfinished_packages | grep -Eqx "$BOOT_PACKAGES"; then
    set_obstacle GuardFailed 'an earlier upgrade has left the system unfinished, so it may not boot'
  elif ! has_room_to_keep; then
    set_obstacle TooLittleSpace 'the root file system has too little space or too few inodes for the kept system'
  elif [ ! -d "$root$KEPT/other" ] || [ ! -d "$KEPT_DATABASE/other" ]; then
    set_obstacle GuardFailed 'the folders for the kept system cannot be created'
  fi
}

# The device may have changed since the task, above all if a failed dpkg has put off the trial.
find_rollback_obstacle() {
  if ! is_old_tree "$root$KEPT/usr"; then
    set_obstacle GuardFailed "the kept system is gone, and $cause"
  elif [ "$(release_of "$root")" != "$(release_of "$root$KEPT")" ]; then
    set_obstacle ReleaseChange "the device has moved to another release, and $cause"
  elif ! can_exchange_in "$root$KEPT" || is_mounted_on "/usr|/usr/local|$LIBRARY"; then
    set_obstacle UsrNotSwappable "/usr can no longer be swapped, and $cause"
  elif has_boot_partition_changed; then
    set_obstacle GuardFailed "$partition_change, and $cause"
  fi
}

release_of() { lines_in "$1/usr/lib/os-release" | sed -n 's/^VERSION_CODENAME=//p'; }

# systemd-boot, unified kernel images and flash-kernel keep the kernel where a rollback does not reach.
boots_copy_of_kernel() {
  for copy in "$root"/boot/efi/loader/entries/* "$root"/efi/loader/entries/* "$root"/boot/efi/EFI/Linux/* "$root"/efi/EFI/Linux/*; do
    [ ! -e "$copy" ] || return 0
  done
  [ ! -e "$root$GRUB_MENU" ] || return 1
  [ -x "$root/usr/sbin/flash-kernel" ] || { is_mounted_on /boot/firmware && ! is_raspberry_pi; }
}

# is_mounted_on PATTERN [TYPE]
is_mounted_on() { grep -Eqs "^[^ ]* ($1) ${2:-}" "$root/proc/self/mounts"; }

# Prints what is wrong when it fails. Otherwise it leaves the two empty folders for the kept system, if the disk has room.
can_swap() {
  [ -L "$root/lib" ] || { echo '/lib is not a link to /usr/lib' && return 1; }
  ! is_mounted_on / overlay || { echo 'the root file system is an overlay' && return 1; }
  for folder in /usr /var/lib/dpkg; do
    ! is_mounted_on "$folder(/[^ ]*)?" || { echo "a file system is mounted on or in $folder" && return 1; }
    is_folder "$root$folder" || { echo "$folder is a link" && return 1; }
  done
  for folder in "$root$KEPT" "$KEPT_DATABASE"; do
    # A full disk says nothing about the file system.
    make_pair_in "$folder" || continue
    exchange "$folder/one" "$folder/other" || { echo 'the file system cannot swap two folders at once' && return 1; }
  done
}

make_pair_in() { install -d -m 700 -- "$1" "$1/one" "$1/other"; }

can_exchange_in() { make_pair_in "$1" && exchange "$1/one" "$1/other"; }

# Each folder of /usr and each copy takes space at once. Each file of /usr takes a second inode if dpkg replaces it.
has_room_to_keep() {
  plan_single_files
  find "$root/usr" -xdev -path "$root/usr/local" -prune -o -printf '%y\n' >"$work/kinds"
  copied_kib=$(awk -F '\t' -v block="$BLOCK_KIB" 'FILENAME == ARGV[1] { copied[$0]; next }
    $1 in copied { split($2, facts, " "); kib += block + facts[4] / 1024 } END { printf "%d", kib }' "$work/copied" "$work/before")
  needed_kib=$(($(grep -c d "$work/kinds") * BLOCK_KIB + copied_kib + SPARE_KIB))
  needed_inodes=$(cat "$work/kinds" "$work/before" | wc -l)
  # Btrfs has no fixed number of inodes, and reports none.
  df -k --output=avail,itotal,iavail -- "$root/" |
    awk -v kib="$needed_kib" -v inodes="$needed_inodes" 'NR == 2 { exit !($1 >= kib && ($2 + 0 == 0 || $3 >= inodes)) }'
}
