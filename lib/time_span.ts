const UNITS_S: Readonly<Record<string, number>> = { s: 1, m: 60, h: 3_600, d: 86_400 };

/** Parses `90m`, `1h30m`, `2d` or plain seconds; null for anything else. */
export function parseSpanSeconds(text: string): number | null {
  if (!/^(?:\d{1,9}|(?:\d{1,9}[smhd])+)$/.test(text)) return null;
  const parts = [...text.matchAll(/(\d+)(\D?)/g)];
  return parts.reduce((sum, [, digits, unit = ""]) => sum + Number(digits) * (UNITS_S[unit] ?? 1), 0);
}
