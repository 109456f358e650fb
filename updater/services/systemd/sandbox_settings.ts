/**
 * Reads a unit's sandbox, user and environment from its files, to give a transient unit the same. That includes local
 * drop-ins, where a site sets its proxy.
 *
 * @module
 */
import { successfulOutput, SYSTEM_TOOL_TIMEOUT_MS, type SystemTool } from "./system_tool.ts";

/** `[Service]` settings that control the lifecycle, rather than what the processes can see and do. */
const LIFECYCLE =
  /^(?:Type|ExitType|Exec[A-Z]\w*|Restart\w*|StartLimit\w*|Timeout\w*|RuntimeMax\w*|RuntimeRandomized\w*|Watchdog\w*|Notify\w*|FileDescriptor\w*|PIDFile|BusName|RemainAfterExit|GuessMainPID|SuccessExitStatus|KillMode|KillSignal|RestartKillSignal|SendSIG\w*|FinalKillSignal|OOMPolicy|USBFunction\w*|Sockets|OpenFile|Standard\w*|Slice|RuntimeDirectory\w*|NonBlocking|RootDirectoryStartOnly|TTY\w*)$/;

/** The values of `%` specifiers, by letter. */
type Specifiers = Readonly<Record<string, string>>;

/** One setting, as `Name=value`. */
export type Setting = string;

/** A trailing backslash continues a line; comments in between are skipped (systemd.syntax(7)). */
function logicalLines(text: string): string[] {
  const lines: string[] = [];
  let open = "";
  for (const raw of text.split("\n")) {
    const line = raw.trim();
    if (/^[#;]/.test(line)) continue;
    if (line.endsWith("\\")) {
      open += `${line.slice(0, -1)} `;
      continue;
    }
    lines.push(`${open}${line}`.trim());
    open = "";
  }
  return open === "" ? lines : [...lines, open.trim()];
}

/** systemd expands specifiers in unit files, but not in the properties of a transient unit. */
function expand(value: string, specifiers: Specifiers): string | null {
  let known = true;
  const expanded = value.replaceAll(/%(.)/g, (_, letter: string) => {
    if (letter === "%") return "%";
    const text = specifiers[letter];
    if (text === undefined) known = false;
    return text ?? "";
  });
  return known ? expanded : null;
}

/**
 * The `[Service]` settings that make up the sandbox. Order matters: later ones add to earlier ones or, if empty, reset
 * them. A setting that uses an unknown specifier is dropped.
 *
 * @param text The output of `systemctl cat`
 */
export function sandboxSettings(text: string, specifiers: Specifiers): Setting[] {
  let section = "";
  const settings: Setting[] = [];
  for (const line of logicalLines(text)) {
    const header = /^\[(.+)\]$/.exec(line)?.[1];
    if (header !== undefined) section = header;
    const [, name, value] = /^([A-Za-z0-9]+)\s*=\s*(.*)$/.exec(line) ?? [];
    if (section !== "Service" || name === undefined || value === undefined || LIFECYCLE.test(name)) continue;
    const expanded = expand(value, specifiers);
    if (expanded !== null) settings.push(`${name}=${expanded}`);
  }
  return settings;
}

/** The `[Service]` setting names in `systemd --dump-configuration-items`; null for any other text. */
function decodeKnownSettings(items: string): ReadonlySet<string> | null {
  const [, service] = /^\[Service\]\n((?:\w+=.*\n)+)/m.exec(items) ?? [];
  return service === undefined ? null : new Set(service.match(/^\w+/gm));
}

/**
 * Drops the settings that the running systemd does not know, such as `ProtectProc=` before version 247. It ignores them
 * in a unit file, but refuses a transient unit that has one. Drops nothing if systemd cannot be asked.
 */
export async function withKnownSettings(
  tool: SystemTool,
  settings: readonly Setting[],
  signal: AbortSignal,
): Promise<readonly Setting[]> {
  const args = ["--dump-configuration-items"];
  const run = await tool("/lib/systemd/systemd", args, SYSTEM_TOOL_TIMEOUT_MS, signal);
  // A truncated list could drop `User=` too.
  const known = decodeKnownSettings(successfulOutput(run) ?? "");
  return known === null ? settings : settings.filter((setting) => known.has(setting.slice(0, setting.indexOf("="))));
}
