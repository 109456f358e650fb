/**
 * The kinds of notes that a conversion can print, and their layout. Each kind is explained once, followed by the places
 * that it applies to, so that a project with thirty services is as quick to read as a project with one.
 *
 * @module
 */

const GUIDE = "docs/guides/compose.md";
const CHECKOUTS_GUIDE = `${GUIDE}#project-folders`;
const USERS_GUIDE = `${GUIDE}#users-other-than-root`;

/** What a stack does differently than under Docker. The differences that break a stack most often come first. */
const DIFFERENCES = {
  checkout: "a device's edit to these files lasts until you ship a change to the same file, and is then saved; see " +
    CHECKOUTS_GUIDE,
  emptyFolder: "these folders are left out, since they have no file to carry",
  emptySubfolder: "these empty folders are left out; if a program needs one, put a file .gitkeep into it",
  unseenWrites: "mounts that overlap in the project do not share their files on a device",
  namedUser: "only the image knows the ID of a user's name, so the user may be unable to write to these paths; give " +
    "user as numbers, UID:GID",
  notExecutable: "these files cannot be executed with read_only; if the service executes one, run it through its " +
    "interpreter, as in 'sh FILE', or put it into the image",
  timezone: "Debian 13 has no /etc/timezone, so the container cannot start there; mount only /etc/localtime, or set TZ",
  hostNetworkCapability: "NET_ADMIN and NET_RAW have no power on the host's network, so changing an address or a " +
    "route, capturing packets, arping and some builds of ping fail; do that on the host",
  hostCapability: "these capabilities give no power over the device; do that on the host",
  ping: "ping may need the capability NET_RAW, which only Docker grants; add 'cap_add: [NET_RAW]'",
  hostNetworkPing: "some builds of ping fail on the host's network, whatever the capabilities, and all do for users " +
    "other than root; remove network_mode, or use another program",
  noHealthCheck: "these services have no healthcheck, so they count as ready while they run; give each one, because " +
    "a rollout ignores an image's own check",
  noRestart: "these services have no restart, so they get on-failure; give a long-running service " +
    "'restart: always', to start it at boot without the agent",
  dependencyRestart: "a service is not restarted when its dependency changes",
  unreadOverride: "this override file is not read; to merge it, name it as well",
  unsetVariable: "these variables are not set, so they are empty; your shell's variables are not read",
  valuelessVariable: "these variables have no value, so the container does not get them",
  defaultImage: "these images come from a variable's default, since your shell's variables are not read",
  fixedPort: "devices do not pick a free port; name another port if this one is taken",
  filledTmpfs: "a tmpfs starts with a copy of what the image has there, and not empty as under Docker",
  tmpfsOption: "these options of a tmpfs are left out",
  terminal: "tty and stdin_open are left out, so a shell as a container's command would exit at once",
};

/** What the user must do or check before the stack can run. */
const STEPS = {
  volume: "the data is kept in these volumes, which outlast their containers and start without Docker's data; to " +
    "bring that along, see docs/guides/move-from-compose.md",
  externalVolume: "a device that lacks an external volume creates an empty one",
  privatePassword: "these passwords are not in Git, so they come from secrets; their files no longer deliver them, " +
    "so run each command now, and again whenever the password changes",
  passwordVariable: "these variables look like passwords, and manifests are not secret",
  passwordFile: "these files seem to hold a password or key, and manifests are not secret; mount them under the " +
    `service's secrets instead; see ${GUIDE}#keys-and-other-secret-files`,
  unlocatedSecret: "the paths of these secrets have ~ or an unset variable; check that no mounted folder holds their " +
    "files, which would go into the manifest",
  ignoredFile: "Git ignores these files, but they ship, and replace each device's own; check that they are not this " +
    "machine's data; a later conversion without them removes them from the devices",
  outsideProject: "these paths are outside the project; check that the manifest may carry their files",
  windowsScript: "these scripts have Windows line endings or a byte order mark, so they may not run; save them with " +
    "LF and without the mark",
  invisibleCharacter: "YAML does not take these characters for whitespace",
  secret: "the values of secrets stay out of the manifest; deliver each with its command",
  build: "devices build nothing; push these images",
  devicePath: "these paths must exist on each device, with access for the agent's user; a named volume needs " +
    "neither, and suits a data folder whose files have Docker's owners; if an image that writes to one does not run " +
    `as root, see ${USERS_GUIDE}`,
  readableDevicePath: "these paths must exist on each device, and everyone must be able to read them, since the " +
    "service's user has another ID there",
  ownedDevicePath: "these paths must exist on each device, where the service's user has another ID; give each to the " +
    `agent's user, and run its command as that user; see ${USERS_GUIDE}`,
  hardware: "root must grant the hardware on each device; a program loses it if its entrypoint changes to another " +
    "user, as with gosu or PUID, so set user instead, or give that user the group 0, as with PGID=0",
  init: "init needs the package catatonit on each device; a device without it keeps its old containers",
  lowPort: "root must allow ports below 1024 on each device, unless it already allows a lower one",
};

/** What the conversion has changed or left out, and few stacks depend on. */
const REMARKS = {
  profile: "these services are left out, as Compose would; to include one, pass its profile",
  interpreter: "a script cannot be executed with read_only, so the entrypoint starts it with its interpreter",
  logging: "logging is left out: devices have no choice of log driver; read the logs with 'fleetctl logs'",
  platform: "platform is left out: each device pulls the image for its own architecture",
  startInterval: "start_interval is left out: checks run at the same interval from the start",
  reservation: "reservations and CPU shares are left out: devices reserve nothing; set a limit instead",
  swarm: "Swarm's settings for updates and placement are left out; see 'fleetctl explain deployment.spec'",
  invalidLabel: "these labels are left out: they are not valid here, and no container could read them",
};

const SECTIONS = [
  ["Differences from Docker:", DIFFERENCES],
  ["Before you apply:", STEPS],
  ["Also:", REMARKS],
] as const;

export type Topic = keyof typeof DIFFERENCES | keyof typeof STEPS | keyof typeof REMARKS;

/** Something that the user should know about a setting, although it does not keep the project from converting. */
export interface Note {
  readonly kind: "note";
  readonly topic: Topic;
  /** Where the setting is, as `FILE:LINE`. */
  readonly place: string;
  readonly path: readonly (string | number)[];
  /** What sets this note apart from the others of its topic, such as a path or a command. It may be empty. */
  readonly message: string;
}

/** Lays notes out as lines of text, by section and topic. */
export function noteLines(notes: readonly Note[]): string[] {
  const byTopic = Map.groupBy(notes, ({ topic }): string => topic);
  return SECTIONS.flatMap(([title, topics]) => {
    const lines = Object.entries(topics).flatMap(([topic, explanation]) => {
      const found = byTopic.get(topic);
      return found === undefined ? [] : [`note: ${explanation}`, ...placeLines(found)];
    });
    return lines.length === 0 ? [] : [title, ...lines, ""];
  }).slice(0, -1);
}

/** Gives each distinct message one line, which names its first place and all its services. */
function placeLines(notes: readonly Note[]): string[] {
  return Array.from(Map.groupBy(notes, ({ message }) => message), ([message, alike]) => {
    const services = new Set(alike.flatMap(({ path: [section, name] }) => section === "services" ? name ?? [] : []));
    return `  ${[alike[0]?.place, [...services].join(", "), message].filter(Boolean).join(": ")}`;
  });
}
