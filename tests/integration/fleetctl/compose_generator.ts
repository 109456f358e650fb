/**
 * Makes up Compose projects whose files override, extend and include each other. Names and values come from short
 * lists, so that the files often speak of the same thing.
 *
 * @module
 */
import { seededRandom } from "../../../testing/seeded_random.ts";

export interface GeneratedProject {
  /** Contents by path. */
  readonly files: Readonly<Record<string, string>>;
  /** The files to name, in order. */
  readonly named: readonly string[];
}

const FOLDERS = [".", "base", "part", "part/inner"];
const TEXTS = ["plain", "$V", "${W:-none}", "${V:+set}-$$V", "a b=c", "", "${COMPOSE_PROJECT_NAME}"];
const KEYED_ITEMS_REGEXP = /^(?:environment|labels|sysctls|volumes|devices|secrets|configs): [^!]/;
const DECLARATIONS = `volumes: {data: null, kept: {name: kept-here}}
secrets: {key: {file: ./secret.txt}, token: {file: ./secret.txt}}
configs: {motd: {content: "hello $V"}, site: {file: ./file.conf}}`;

export function generateProject(seed: number): GeneratedProject {
  return new Generator(seededRandom(seed)).project();
}

const list = (items: readonly string[]) => `[${items.join(", ")}]`;
const mapping = (members: readonly string[]) => `{${members.join(", ")}}`;
const quoted = (text: string) => JSON.stringify(text);

class Generator {
  constructor(readonly random: () => number) {}

  project(): GeneratedProject {
    const files: Record<string, string> = {};
    for (const [index, folder] of FOLDERS.entries()) {
      files[`${folder}/.env`] = this.#some([`V=v${index}`, `W="w${index} $V"`], 0.6).join("\n");
      files[`${folder}/one.env`] = `A=one${index}\nE=\${B:-no}-\${W:-no}\n`;
      files[`${folder}/two.env`] = `A=two${index}\nF=\${E:-no}\n`;
      files[`${folder}/file.conf`] = `file of ${folder}`;
      files[`${folder}/secret.txt`] = `secret of ${folder}`;
      files[`${folder}/conf/a`] = `folder of ${folder}`;
    }
    const common = (service: string) => `{file: base/common.yaml, service: ${service}}`;
    const included = this.#pick([
      "part/compose.yaml",
      "{path: [part/compose.yaml, part/more.yaml]}",
      "{path: part/compose.yaml, project_directory: base, env_file: [part/inner/.env]}",
    ]);
    const hasInner = !included.includes("project_directory");
    const services = (...all: string[]) => `services:\n${all.map((one) => `  ${one}\n`).join("")}`;
    const extra = (name: string, bases: string[] = []) => this.#service(name, bases, "addition");
    const first = (name: string, bases: string[] = []) => this.#service(name, bases, "first");
    const changed = (name: string, bases: string[] = []) =>
      this.#service(name, bases, this.random() < 0.1 ? "replacement" : "override");
    const web = first("web", [common("leaf"), common("empty"), "db"]);
    // Compose misreads a tag where a mapping and its merge key have the same key.
    const shared = this.#settings("web").filter((member) => {
      const key = member.slice(0, member.indexOf(" "));
      return !web.includes(key) || !(member.includes("!") || web.includes(`${key} !`) || key === "healthcheck:");
    });
    Object.assign(files, {
      "base/common.yaml": services(extra("root"), extra("leaf", ["root"]), "empty: {}"),
      "part/inner/compose.yaml": services(first("cache")),
      "part/compose.yaml": (hasInner ? "include: [inner/compose.yaml]\n" : "") +
        services(first("db", [`{file: ../base/common.yaml, service: leaf}`])),
      "part/more.yaml": services(changed("db")),
      "other.yaml": services(first("queue"), ...this.#some([extra("db")], 0.3)),
      "compose.yaml": [
        ...this.#some(["name: Store-${V:-1}"], 0.3),
        `include: [${included}, other.yaml]`,
        `x-shared: &shared ${mapping(shared)}`,
        services(
          web.replace("{", this.#pick(["{", "{<<: *shared, "])),
          first("job", ["web", common("root")]),
          ...this.#some([extra("db", [common("root")])], 0.4),
        ) + DECLARATIONS,
      ].join("\n"),
      "site.yaml": services(changed("web", [common("root")]), changed("db")) +
        this.#pick(["", `---\n${services(extra("web"))}`]),
      "last.yaml": services(extra("web"), this.#pick(["job: !reset null", changed("job", ["web"])])),
    });
    return { files, named: ["compose.yaml", ...this.#some(["site.yaml", "last.yaml"], 0.7)] };
  }

  #service(name: string, bases: readonly string[], role: "first" | "addition" | "override" | "replacement"): string {
    const hasImage = role === "first" || role === "replacement" || this.random() < 0.3;
    const image = hasImage ? [`image: "r.example/${name}:${this.#pick(["1", "${V:-2}"])}"`] : [];
    const link = bases.length > 0 && this.random() < 0.6 ? [`extends: ${this.#pick(bases)}`] : [];
    // Compose skips an item that an earlier file has too, and the inherited item then wins by mistake.
    const isRisky = (member: string) => role === "override" && link.length > 0 && KEYED_ITEMS_REGEXP.test(member);
    const members = [...image, ...link, ...this.#settings(name).filter((member) => !isRisky(member))];
    if (role !== "replacement") return `${name}: ${mapping(members)}`;
    return `${name}: !override ${mapping(members.filter((member) => !member.includes("!")))}`;
  }

  #settings(service: string): string[] {
    const text = () => quoted(this.#pick(TEXTS));
    const words = () => this.#pick(["\"run -x 'a b'\"", `[run, ${text()}]`, "null"]);
    const some = (...items: string[]) => list(this.#some(items, 0.5));
    const one = (...items: string[]) => this.#pick(items);
    const values: Record<string, string> = {
      command: words(),
      entrypoint: words(),
      user: one("app", '"1000:1000"'),
      restart: one("always", '"no"', "on-failure"),
      stop_grace_period: one("5s", "0m20s"),
      read_only: one("true", "false"),
      environment: this.#pairs(["A", "B", "C"], () => this.#pick([...TEXTS, null])),
      labels: this.#pairs(["tier", "zone"], () => this.#pick(["a", "b", null])),
      sysctls: this.#pairs(["net.core.somaxconn"], () => one("128", "512")),
      extra_hosts: this.#pairs(["gate", "nas"], () => one("10.0.0.1", "10.0.0.2")),
      env_file: one("one.env", some("two.env", "one.env", "{path: none.env, required: false}")),
      ports: some('"8080:80"', '"8080-8081:80-81"', '"127.0.0.1:90:90/udp"', '{target: 80, published: "8080"}'),
      volumes: list(this.#some([
        one("data:/data", "kept:/data/:ro", "/srv/data:/data", "{type: tmpfs, target: /data}"),
        one("./conf:/conf:ro", "./conf:/conf", "{type: bind, source: ./file.conf, target: /conf, read_only: true}"),
        one("/cache", "./state:/cache"),
      ], 0.5)),
      tmpfs: one("/run", some("/run", '"/tmp:size=1m"')),
      devices: some(one("/dev/ttyS0", "/dev/ttyS1:/dev/ttyS0"), "/dev/i2c-1:/dev/i2c:rw"),
      secrets: some(one("key", "{source: token, target: /run/secrets/key}"), "{source: key, target: /etc/key}"),
      configs: some(one("motd", "{source: site, target: /motd}"), "{source: site, target: /etc/site}"),
      cap_add: some("NET_ADMIN", "NET_RAW"),
      ulimits: one("{nofile: 512}", "{nofile: {soft: 256, hard: 1024}}", "{nproc: 64}"),
      healthcheck: mapping([
        `test: ${one("check", "[CMD, check, -q]")}`,
        ...this.#some(["interval: 5s", one("retries: 2", "retries: !reset null"), "disable: true"], 0.3),
      ]),
      deploy: `{resources: {limits: ${mapping(this.#some([one("memory: 64m", "memory: 1g"), 'cpus: "0.5"'], 0.6))}}}`,
      networks: one("[default]", "{default: null}", `{default: {aliases: ${some("x", "y")}}}`),
    };
    // Nothing extends the queue, so no service comes to wait for itself.
    if (service !== "queue") {
      const condition = "condition: service_completed_successfully";
      values.depends_on = one("[queue]", `{queue: {${condition}}}`, `{queue: {${condition}, required: false}}`);
    }
    return this.#some(Object.entries(values), 0.3).map(([key, value]) => `${key}: ${this.#tagged(value)}`);
  }

  /** Compose reads a tagged null as a word, and no tag inside another. */
  #tagged(value: string): string {
    const chance = this.random();
    if (chance < 0.08) return `!reset ${this.#pick(["null", "[]", "{}"])}`;
    return chance < 0.2 && /^[[{][^!]*$/.test(value) ? `!override ${value}` : value;
  }

  #pairs(names: readonly string[], value: () => string | null): string {
    // Compose fails on some mappings if all files leave them empty.
    const pairs = [...new Set([this.#pick(names), ...this.#some(names, 0.4)])].map((name) => ({ name, text: value() }));
    return this.random() < 0.5
      ? list(pairs.map(({ name, text }) => quoted(text === null ? name : `${name}=${text}`)))
      : mapping(pairs.map(({ name, text }) => `${name}: ${JSON.stringify(text)}`));
  }

  #pick<T>(items: readonly T[]): T {
    return items[Math.floor(this.random() * items.length)] as T;
  }

  #some<T>(items: readonly T[], chance: number): T[] {
    return items.filter(() => this.random() < chance);
  }
}
