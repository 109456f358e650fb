import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { randomBytes } from "node:crypto";
import { FILE_MAX_CHARS, GZIP_FILE_MAX_BYTES } from "../../../contracts/containers/container_settings.ts";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { bytesOf, unpackFiles } from "../../../lib/packed_files.ts";
import { convert, converted, convertFile, type Files, noted, web } from "../../../testing/fleetctl/compose_projects.ts";
import { EXIT } from "../../errors.ts";

/** Keeps the note about a missing health check away. */
const NO_CHECK = "healthcheck: {disable: true}";

/** The files of all checkouts of a container. */
const shipped = (container: WorkloadContainer | undefined) =>
  container?.volumes?.flatMap(({ checkout }) => checkout?.files ?? []) ?? [];

Deno.test("from-compose converts the example as the guide does", async () => {
  const { containers: [broker, meter], err } = await convertFile(
    "examples/compose/compose.yaml --secret MQTT_LOGIN=mqtt-login",
  );
  const { files, volumes, ...settings } = meter ?? {};
  assertEquals(settings, {
    name: "meter",
    image: "docker.io/library/eclipse-mosquitto:2",
    command: ["sh", "/meter.sh"],
    secrets: [{ name: "mqtt-login", env: "MQTT_LOGIN" }],
    sharedNetwork: true,
    dependsOn: [{ name: "broker", condition: "healthy" }],
    devices: [{ source: "/dev/ttyUSB0" }],
  });
  assertEquals(files?.map(({ target }) => target), ["/meter.sh"]);
  assertEquals(volumes?.map(({ source, target }) => [source, target]), [["shop_folder_www", "/www"]]);
  assertEquals(shipped(meter).map(({ target }) => target), ["/index.html"]);
  assertEquals(broker?.secrets, [{ name: "mqtt-login" }]);
  assertStringIncludes(broker?.healthCheck?.command[2] ?? "", "mqtt://$(cat /run/secrets/mqtt-login)@");
  assertStringIncludes(err, "compose.yaml:23: meter: install.sh --allow-device /dev/ttyUSB0\n");
  assertEquals(noted(err, "unless it already allows a lower one"), ["page: install.sh --lowest-port 80"]);
});

Deno.test("from-compose carries over how a program runs", async () => {
  const { first, err } = await converted(web(`
    entrypoint: "", command: serve --title 'a b', user: 1000, working_dir: /srv/, stop_signal: quit, hostname: shop,
    stop_grace_period: 20s, shm_size: 1g, mem_limit: 256m, deploy: {replicas: 1, resources: {limits: {cpus: 0.5}}},
    ulimits: {nproc: 64, nofile: {soft: 1024, hard: 4096}}, cap_add: [cap_net_admin], cap_drop: [ALL], read_only: yes,
    security_opt: [no-new-privileges], sysctls: [net.core.somaxconn=512], tmpfs: "/run:size=8m,mode=755",
    extra_hosts: ["host:host-gateway", "six=[::1]"], labels: [tier=front], privileged: false, x-own: 1,
    ${NO_CHECK}`));
  assertEquals(err, "");
  assertEquals(first, {
    name: "web",
    image: "docker.io/library/nginx:latest",
    entrypoint: ["serve", "--title", "a b"],
    user: "1000",
    workingDir: "/srv",
    sharedNetwork: true,
    hostname: "shop",
    extraHosts: [{ name: "host", address: "host-gateway" }, { name: "six", address: "::1" }],
    stopSignal: "SIGQUIT",
    stopTimeoutSeconds: 20,
    limits: { memoryMiB: 256, cpuPercent: 50 },
    shmSizeMiB: 1_024,
    ulimits: [{ name: "nproc", soft: 64, hard: 64 }, { name: "nofile", soft: 1_024, hard: 4_096 }],
    capabilities: { add: ["NET_ADMIN"], drop: ["ALL"] },
    sysctls: { "net.core.somaxconn": "512" },
    readOnlyRoot: true,
    noNewPrivileges: true,
    labels: { tier: "front" },
    tmpfs: [{ target: "/run", sizeMiB: 8, mode: "0755" }],
  });
});

Deno.test("from-compose reads ports in every form", async () => {
  const { first } = await converted(web(`ports: [3000, "22:22", "8000-8001:80-81/udp", "[::1]:9000:90",
    {target: 70, published: "7000", host_ip: 127.0.0.1, mode: host}]`));
  assertEquals(first.ports, [
    { containerPort: 3000, hostPort: 3000 },
    { containerPort: 22, hostPort: 22 },
    { containerPort: 80, hostPort: 8000, protocol: "udp" },
    { containerPort: 81, hostPort: 8001, protocol: "udp" },
    { containerPort: 90, hostPort: 9000, hostIp: "::1" },
    { containerPort: 70, hostPort: 7000, hostIp: "127.0.0.1" },
  ]);
});

Deno.test("from-compose keeps every name of a service, and lets a job finish first", async () => {
  const { first, others: [database, job] } = await converted(`
services:
  app: {image: team/app, restart: unless-stopped, links: ["My_DB:sql"], depends_on: {job: {condition: service_completed_successfully}}}
  My_DB: {image: "localhost:5000/db", container_name: db1, networks: {default: {aliases: [store]}}}
  job: {image: docker.io/busybox:1}`);
  assertEquals(first.dependsOn, [{ name: "my-db" }, { name: "job", condition: "completed" }]);
  assertEquals([database?.name, database?.aliases], ["my-db", ["My_DB", "db1", "store", "sql"]]);
  assertEquals([first.restartPolicy, job?.restartPolicy], [undefined, "on-failure"]);
  assertEquals(
    [first.image, database?.image, job?.image],
    ["docker.io/team/app:latest", "localhost:5000/db:latest", "docker.io/library/busybox:1"],
  );
});

Deno.test("from-compose ranks variables as Compose does, and keeps numbers as written", async () => {
  const { first, err } = await converted(
    web(`env_file: [a.env, {path: raw.env, format: raw}, {path: none.env, required: false}],
      environment: {B: 1.10, UMASK: 022, ON: true, C: "$C", D: "$D", PASSED: null, ABSENT: null, E: "$UNSET"}`),
    { ".env": "C=file\nD=file\nPASSED=$D", "a.env": "A=${C}!\nB=lost", "raw.env": 'RAW="$C"\r\n' },
    "--env D=flag",
  );
  assertEquals(first.env, {
    A: "file!",
    B: "1.10",
    RAW: '"$C"',
    UMASK: "022",
    ON: "true",
    C: "file",
    D: "flag",
    PASSED: "flag",
    E: "",
  });
  assertEquals(noted(err, "have no value"), ["web: pass --env ABSENT=VALUE"]);
  assertEquals(noted(err, "are not set"), ["web: pass --env UNSET=VALUE"]);
});

Deno.test("from-compose merges anchors, extends and override files, and follows profiles", async () => {
  const compose = `
x-common: &common {restart: always, user: app}
services:
  web: {<<: *common, extends: {file: base/base.yaml, service: base}, command: [b], environment: [B=$$2], ports: ["81:81"]}
  debug: {extends: web, profiles: [debug], network_mode: host}`;
  const files = {
    "base/base.yaml": `services: {base: {image: nginx, command: [a], environment: {A: 1, B: 1}, ports: ["80:80"],
      volumes: ["./conf:/conf:ro", "/old:/data"]}}`,
    "base/conf": "beside the base",
    "override.yaml": `services: {web: {image: "nginx:2", ports: ["81:81"], volumes: ["/new:/data"]}}`,
  };
  const { first, others, err } = await converted(compose, files, "@/override.yaml");
  assertEquals([first.image, first.user, first.command], ["docker.io/library/nginx:2", "app", ["b"]]);
  assertEquals([first.env, first.ports?.map(({ hostPort }) => hostPort)], [{ A: "1", B: "$2" }, [80, 81]]);
  assertEquals(first.files, [{ target: "/conf", content: "beside the base" }]);
  assertEquals([first.volumes, others], [[{ type: "bind", source: "/new", target: "/data" }], []]);
  assertEquals(noted(err, "pass its profile"), ["debug: --profile debug"]);
  assertEquals((await converted(compose, files, "--profile debug")).others[0]?.env, first.env);
});

Deno.test("from-compose resolves extends in each file, before the files override each other", async () => {
  const { first, others: [worker] } = await converted(
    web("user: first, environment: {A: first}", "  worker: {extends: web}"),
    {
      "site.yaml": "services: {web: {extends: {file: base.yaml, service: base}, user: site}}",
      "base.yaml": "services: {base: {extends: empty, user: base, environment: {A: base}}, empty: null}",
    },
    "@/site.yaml",
  );
  assertEquals([first.user, first.env, worker?.user, worker?.env], ["site", { A: "base" }, "first", { A: "first" }]);
});

Deno.test("from-compose lets an override repeat, replace or leave what the file before says", async () => {
  const { first } = await converted(
    web(
      `user: app, command: [run], env_file: [a.env, b.env], secrets: [key], ports: ["80:80"], environment: {C: c},
      ulimits: {nofile: {soft: 1, hard: 2}}, depends_on: {job: {condition: service_completed_successfully}}`,
      "  job: {image: a}\nsecrets: {key: {external: true}}",
    ),
    {
      "a.env": "A=a\nB=$C",
      "b.env": "A=b",
      "site.yaml": web(`user: null, command: null, env_file: a.env, secrets: [key], ports: ["0.0.0.0:80:80"],
        ulimits: {nofile: 8}, depends_on: [job]`),
    },
    "@/site.yaml",
  );
  assertEquals([first.user, first.command, first.env], ["app", undefined, { A: "b", B: "c", C: "c" }]);
  assertEquals([first.secrets, first.dependsOn, first.ports?.length], [[{ name: "key" }], [{ name: "job" }], 1]);
  assertEquals(first.ulimits, [{ name: "nofile", soft: 8, hard: 8 }]);
});

Deno.test("from-compose obeys !reset and !override, also through anchors and in a list of variables", async () => {
  const { err, first, others } = await converted(
    web(
      `privileged: true, ports: ["80:80"], cap_add: [NET_RAW], environment: [A=1, B=2], user: app`,
      "  old: {image: a}",
    ),
    {
      "site.yaml": `x-tame: &tame {privileged: !reset null}
x-ports: &ports !override ["8080:80"]
services:
  old: !reset
  web:
    <<: *tame
    extends: {file: base.yaml, service: base}
    ports: *ports
    environment: {A: !reset null}
    cap_add: !override
      - CHOWN
      - SYS_TIME`,
      // A reset in a base does not reach the files before.
      "base.yaml": `services: {base: {ports: ["81:81"], user: !reset null}}`,
    },
    "@/site.yaml",
  );
  assertEquals([first.ports, first.env, first.user], [[{ containerPort: 80, hostPort: 8080 }], { B: "2" }, "app"]);
  assertEquals([first.capabilities, others], [{ add: ["CHOWN", "SYS_TIME"] }, []]);
  assertStringIncludes(err, "site.yaml:12: web: SYS_TIME");
});

Deno.test("from-compose reads an included project with its own folder and variables", async () => {
  const { first, others: [app] } = await converted(
    `include: [{path: [db/compose.yaml, db/site.yaml]}]\nservices: {app: {extends: db, volumes: !reset []}, db: {user: top}}`,
    {
      ".env": "TAG=top",
      "db/.env": "TAG=own\nNAME=own",
      "db/compose.yaml": `services: {db: {image: "$NAME:$TAG", volumes: ["./conf:/conf:ro", "data:/data"]}}
volumes: {data: null}`,
      "db/site.yaml": "services: {db: {hostname: $COMPOSE_PROJECT_NAME}}",
      "db/conf": "beside the database",
    },
  );
  assertEquals([first.image, first.user, first.hostname], ["docker.io/library/own:top", "top", "shop"]);
  assertEquals([first.files?.[0]?.content, first.volumes?.[0]?.source], ["beside the database", "shop_data"]);
  assertEquals([app?.image, app?.user, app?.volumes], [first.image, "top", undefined]);
});

Deno.test("from-compose carries the project's files, and gives what is written a volume", async () => {
  const { first } = await converted(
    web(
      `volumes: ["./conf/:/etc/app/:ro", "./site:/site", "./data:/data", "~/media:/media", "db:/db", "kept:/kept", /cache,
        "/dev/bus/usb:/dev/bus/usb", {type: tmpfs, target: /tmp, tmpfs: {size: 1048576}}],
      configs: [{source: motd, target: /etc/motd, mode: 0440, uid: "7"}]`,
      "volumes: {db: null, kept: {external: {name: old}}, unused: {driver: nfs}}\nconfigs: {motd: {content: hello}}",
    ),
    { "conf/sub/run.sh": "exit", "conf/icon": Uint8Array.of(0, 255), "site/index": "\ufeffa\r\n", "data/.gitkeep": "" },
  );
  assertEquals(shipped(first), [
    { target: "/icon", base64: "AP8=" },
    { target: "/sub/run.sh", mode: "0755", content: "exit" },
    { target: "/index", content: "\ufeffa\r\n" },
  ]);
  assertEquals(first.files, [{ target: "/etc/motd", mode: "0440", uid: 7, content: "hello" }]);
  assertEquals(
    first.volumes?.map(({ source }) => source),
    [
      "shop_folder_conf",
      "shop_folder_site",
      "shop_folder_data",
      "shop_folder_home_media",
      "shop_db",
      "old",
      "shop_anonymous_web_cache",
    ],
  );
  assertEquals([first.devices, first.tmpfs], [[{ source: "/dev/bus/usb" }], [{ target: "/tmp", sizeMiB: 1 }]]);
});

Deno.test("from-compose lets one service read the folder that another writes", async () => {
  const { first, others } = await converted(
    web(`volumes: ["./out:/in:ro"]`, `  job: {image: a, volumes: ["./out:/out"]}`),
  );
  assertEquals([first, ...others].map(({ volumes }) => volumes?.[0]?.source), ["shop_folder_out", "shop_folder_out"]);
});

Deno.test("from-compose lets a deeper mount hide the files of a folder, in whichever order they are listed", async () => {
  const { first } = await converted(
    web(`volumes: ["./site.ini:/app/app.ini:ro", /app/modules, "./app:/app:ro"], tmpfs: /app/run`),
    { "site.ini": "site", "app/app.ini": "default", "app/main": "main", "app/modules/a": "a", "app/run/pid": "1" },
  );
  assertEquals(first.files, [{ target: "/app/app.ini", content: "site" }]);
  assertEquals(shipped(first), [{ target: "/main", content: "main" }]);
});

Deno.test("from-compose notes each mount that is left out or means something else", async () => {
  const files = { "conf/a": "a", "conf/sub/b": "b" };
  const job = (volumes: string) => `  job: {image: a, volumes: [${volumes}]}`;
  const notes: [volumes: string, topic: string, message: string, rest?: string][] = [
    ["./conf:/conf", "move-from-compose.md", "./conf becomes shop_folder_conf"],
    ["/cache", "move-from-compose.md", "at /cache becomes shop_anonymous_web_cache"],
    ["db:/db", "move-from-compose.md", "db becomes shop_db", "volumes: {db: null}"],
    ["/tmp/cache:/cache", "must exist on each device", "/tmp/cache"],
    ["{type: tmpfs, target: /run, read_only: true}", "of a tmpfs are left out", "read_only"],
    ["{type: tmpfs, target: /cache}", "starts with a copy of what the image has", "/cache"],
    ["./data:/data, ./data/logs:/logs", "overlap", "/data would not show what web writes to /logs"],
    ["./data/logs:/logs, ./data:/data", "overlap", "/logs would not show what web writes to /data"],
    ["./conf/sub:/sub:ro", "overlap", "/sub would not show what job writes to /conf", job("./conf:/conf")],
    ["./conf/a:/a:ro", "overlap", "/a would not show what job writes to /b", job("./conf:/b")],
  ];
  for (const [volumes, topic, message, rest] of notes) {
    const { err } = await converted(web(`volumes: [${volumes}]`, rest), files, "--waive job.volumes");
    assertStringIncludes(noted(err, topic).join("\n"), message);
  }
  const { err } = await converted(web("volumes: [./data:/data, ./data/logs:/data/logs]", job("./data/logs:/logs")));
  assert(!err.includes("would not show"), err);
  const blind = await convert(web("volumes: [./out/new:/in]", job("./out:/out")));
  assertStringIncludes(blind.err, "error: services.web.volumes[0]: would not show what job writes to /out");
});

Deno.test("from-compose does not advise against a volume's name, which lets two deployments share the data", async () => {
  const { err } = await converted(web("volumes: [db:/db]", "name: build-7\nvolumes: {db: {name: build-7_db}}"));
  assert(!err.includes("volumes.db"), err);
});

Deno.test("from-compose only notes an override file that was not named, and a pasted space in a comment", async () => {
  const { err, first } = await converted(`# shop\n${web("user: a # note\u00a0: x\n  ")}`, {
    "compose.override.yaml": web("user: b"),
  });
  assertEquals(first.user, "a");
  assertStringIncludes(err, "compose.yaml:3: has a no-break space");
  assertStringIncludes(err, "is not read; to merge it, name it as well\n  compose.override.yaml\n");
});

Deno.test("from-compose packs a folder that would not fit otherwise", async () => {
  const content = "channel = 1\n".repeat(1_000);
  const files = Object.fromEntries(Array.from({ length: 20 }, (_, index) => [`conf/${index}`, content]));
  const { first } = await converted(web(`volumes: ["./conf:/conf:ro"]`), files);
  const unpacked = unpackFiles(first.volumes?.[0]?.checkout?.packedFiles ?? "", "");
  assertEquals([shipped(first), unpacked.length, unpacked[0]], [[], 20, { target: "/0", content }]);
});

Deno.test("from-compose limits a file by its size after compression", async () => {
  const compose = web(`volumes: ["./conf:/conf:ro"]`);
  const large = "#".repeat(GZIP_FILE_MAX_BYTES);
  const others = { "conf/a": "a".repeat(FILE_MAX_CHARS), "conf/b": "b".repeat(FILE_MAX_CHARS) };
  const { first } = await converted(compose, { "conf/large": large, ...others });
  assertEquals(shipped(first).map((file) => new TextDecoder().decode(bytesOf(file)) === large), [true]);
  assertEquals(unpackFiles(first.volumes?.[0]?.checkout?.packedFiles ?? "", "").length, 2);
  assertStringIncludes((await convert(compose, { "conf/large": `${large}#` })).err, "has 512000 bytes, at most 511999");
  assertStringIncludes(
    (await convert(compose, { "conf/noise": randomBytes(100_000) })).err,
    "compressed, at most 92160",
  );
});

Deno.test("from-compose gives what a service may write to its user, or says why it cannot", async () => {
  const files = { "data/lib/a": "a", "conf": "b" };
  const volumes = `volumes: ["./data:/data", "./conf:/conf:ro", "./new:/new"]`;
  const { first } = await converted(web(`user: "1000:70", ${volumes}`), files);
  assertEquals(first.files, [{ target: "/conf", content: "b" }]);
  assertEquals(first.volumes?.map(({ gid, uid }) => [uid, gid]), [[1000, 70], [1000, 70]]);
  for (
    const [keys, message, rest] of [
      [`user: node, ${volumes}`, "web: node in ./data"],
      [`user: node, volumes: ["./new:/new"]`, "web: node in ./new"],
      [
        `user: 7, ${volumes}`,
        "user 8 cannot write to ./new",
        `  job: {image: a, user: 8, volumes: ["./new:/n"]}`,
      ],
      [`user: "7:8", volumes: ["/srv/data:/data"]`, "web: podman unshare chown -R 7:8 /srv/data"],
      [`user: 7, volumes: ["/srv/data:/data:ro"]`, "everyone must be able to read them"],
    ] as const
  ) {
    assertStringIncludes((await convert(web(keys, rest), files)).err, message);
  }
});

Deno.test("from-compose starts a script through its interpreter if the root is read-only", async () => {
  const files = { "start.sh": "#!/bin/sh -e\nexit\n" };
  const compose = (keys: string) => web(`volumes: ["./start.sh:/app/start.sh:ro"], working_dir: /app, ${keys}`);
  const entrypointWith = async (keys: string) => (await converted(compose(keys), files)).first.entrypoint;
  assertEquals(await entrypointWith("entrypoint: ./start.sh a"), ["./start.sh", "a"]);
  assertEquals(await entrypointWith("entrypoint: ./start.sh a, read_only: true"), ["/bin/sh", "-e", "./start.sh", "a"]);
  const { code, err } = await convert(compose("command: /app/start.sh, read_only: true"), files);
  assertStringIncludes(err, "error: services.web.read_only: /app/start.sh cannot be executed");
  assertEquals(code, EXIT.badDocument);
});

Deno.test("from-compose says nothing about a port unless root may have to allow it", async () => {
  assertEquals((await converted(web(`ports: ["8080:80"], ${NO_CHECK}`))).err, "");
  assertStringIncludes((await converted(web("network_mode: host"))).err, "install.sh --lowest-port PORT");
});

Deno.test("from-compose points out passwords without repeating them, and reads no secret", async () => {
  const { first, err } = await converted(
    web(
      `environment: [DB_PASSWORD=hunter2, "URL=sql://app:hunter2@db", PASSWORD_FILE=/run/secrets/db, TOKEN=hunter2],
      secrets: [db, {source: tls, target: /etc/key}], configs: [app]`,
      "secrets: {db: {file: ./missing}, tls: {external: true, name: site-key}}\n" +
        'configs: {app: {content: "password = hunter2"}}',
    ),
    {},
    "--secret web.TOKEN=token",
  );
  assertEquals(first.secrets, [{ name: "db" }, { name: "site-key", target: "/etc/key" }, {
    name: "token",
    env: "TOKEN",
  }]);
  assertEquals(noted(err, "look like passwords").map((line) => /--secret (\w+)/.exec(line)?.[1]), [
    "DB_PASSWORD",
    "URL",
  ]);
  assertEquals(noted(err, "mount them under the service's secrets instead"), ["the config app"]);
  assertStringIncludes(err, "fleetctl secret set db-password --group edge");
  assert(!err.includes("hunter2"));
});

Deno.test("from-compose points out scripts that were saved on Windows, and carries them unchanged", async () => {
  const files = {
    "bin/bom.sh": "\uFEFF#!/bin/sh\ntrue\n",
    "bin/clean.sh": "#!/bin/sh\nprintf 'a\r\n'\n",
    "bin/crlf.sh": "#!/bin/sh\r\ntrue\r\n",
    "bin/settings.ini": "\uFEFF[a]\r\nb = 1\r\n",
  };
  const { first, err } = await converted(web(`volumes: ["./bin:/app:ro"]`), files);
  assertEquals(noted(err, "Windows line endings"), ["web: /app/bom.sh", "web: /app/crlf.sh"]);
  assertEquals(shipped(first).map(({ content }) => content), Object.values(files));
});

Deno.test("from-compose carries over the mode and owner of a secret", async () => {
  const { first } = await converted(
    web(`secrets: [{source: key, uid: "999", gid: 70, mode: 0400}]`, "secrets: {key: {external: true}}"),
  );
  assertEquals(first.secrets, [{ name: "key", mode: "0400", uid: 999, gid: 70 }]);
});

Deno.test("from-compose keeps the colons in the path of a device", async () => {
  const link = "/dev/serial/by-path/platform-usb-0:1:1.0-port";
  const { first } = await converted(
    web(`devices: ["${link}0", "${link}1:rw", "${link}2:/dev/a:rwm", {source: "${link}3", target: /dev/b}]`),
  );
  assertEquals(first.devices, [
    { source: `${link}0` },
    { source: `${link}1` },
    { source: `${link}2`, target: "/dev/a" },
    { source: `${link}3`, target: "/dev/b" },
  ]);
});

Deno.test("from-compose prints no manifest if --secret misses its variable", async () => {
  const { code, err } = await convert(web("environment: [PASSWORD=hunter2]"), {}, "--secret PASWORD=db");
  assertEquals(code, EXIT.badDocument);
  assertStringIncludes(err, "error: --secret PASWORD matches no variable");
});

Deno.test("a --secret for a variable of .env names the containers' variables that use it, also without .env", async () => {
  const compose = web(
    `environment: ["URL=db://app:$DB_PASSWORD@db", "A=$$DB_PASSWORD", "B=$DB_PASSWORD_2", "ALIAS=$ALIAS"]`,
    `  db: {image: postgres, environment: {POSTGRES_PASSWORD: "\${DB_PASSWORD:?}"}}`,
  );
  const dotEnv = { ".env": "DB_PASSWORD=hunter2\nALIAS=$DB_PASSWORD" };
  for (
    const [files, key, users] of [
      [dotEnv, "DB_PASSWORD", "web.URL, db.POSTGRES_PASSWORD, web.ALIAS"],
      [{}, "DB_PASSWORD", "web.URL, db.POSTGRES_PASSWORD"],
      [dotEnv, "db.DB_PASSWORD", "db.POSTGRES_PASSWORD"],
    ] as const
  ) {
    const { code, err } = await convert(compose, files, `--secret ${key}=db`);
    assertEquals([code, err.match(/for each variable that uses it instead: (.*)/)?.[1]], [EXIT.badDocument, users]);
  }
});

Deno.test("from-compose fails on a key that changes the stack, until it is waived", async () => {
  const other = "  db: {image: redis, restart: always}";
  const losses: [keys: string, waiver: string, message: string, rest?: string][] = [
    ["privileged: true", "web.privileged", "never privileged"],
    ["enviroment: {A: b}", "web.enviroment", "did you mean environment?"],
    ["deploy: {resources: {limits: {disk: 9}}}", "web.deploy", "limits.disk: has no counterpart"],
    ["uid: 1000", "web.uid", "has no counterpart"],
    ["stop_grace_period: 10m1s", "web.stop_grace_period", "is 601 s, and would be cut to the limit of 600 s"],
    ["cap_add: [SYS_ADMIN]", "web.cap_add", "SYS_ADMIN"],
    ["sysctls: {vm.swappiness: 1}", "web.sysctls", "net.*"],
    ["volumes: ['/var/run/docker.sock:/s']", "web.volumes", "control the engine"],
    ["volumes: ['/:/host:ro']", "web.volumes", "no container may mount"],
    ["volumes: ['./app.conf:/app.conf']", "web.volumes", "app.conf is not in the project"],
    ["volumes: ['$PWD/db:/db']", "web.volumes", "PWD is not set"],
    ["network_mode: 'service:db'", "web.network_mode", "cannot share", other],
    ["networks: [front]", "web.networks", "web and db would reach each other", other],
    ["networks: {lan: {ipv4_address: 10.0.0.2}}", "web.networks", "Podman chooses"],
    ["networks: [lan]", "networks.lan", "can always reach the outside", "networks: {lan: {internal: true}}"],
    ["networks: [lan]", "networks.lan", "open to the whole site", "networks: {lan: {external: true}}"],
    ["depends_on: {db: {condition: service_healthy}}", "web.depends_on", "give db a healthcheck", other],
    ["", "own.build", "would be left out", "  own: {build: .}"],
  ];
  for (const [keys, waiver, message, rest] of losses) {
    const refused = await convert(web(keys, rest));
    assertEquals(refused.code, EXIT.badDocument, keys);
    for (const part of [message, `--waive ${waiver})`]) assertStringIncludes(refused.err, part);
    assertStringIncludes((await converted(web(keys, rest), {}, `--waive ${waiver}`)).err, ": waived: ");
  }
});

Deno.test("from-compose names the cause of a wrong file, which no waiver excuses", async () => {
  const wrong: [compose: string, message: string][] = [
    ["web:\n  image: nginx", "has no services"],
    ["services:\n  web:\n  \u00a0\u00a0image: nginx", "compose.yaml:3: has a no-break space"],
    ["services: {web: {}}", "services.web: has no image"],
    [web("ports: ['1-2:1-3']"), "compose.yaml:2: error: services.web.ports[0]: has ranges of different lengths"],
    [web("ports: ['70000:80']"), "services.web: in the manifest, ports[0].hostPort: is 70000"],
    [web("user: '${ID:?}'"), "needs a value for ID"],
    [web("env_file: none.env"), "there is no file"],
    [web("extends: web"), "leads in a circle"],
    [web("extends: db"), '"db", which is not a service of this file'],
    [web("extends: {file: none.yaml, service: db}"), "extends.file: there is no file"],
    [web("", "include: [compose.yaml]"), "compose.yaml:3: error: include[0]: leads in a circle"],
    ["include: [none.yaml]", "include[0]: there is no file"],
    [web("", "include: ['oci://r.example/stack']"), "is not fetched"],
    [web("", "include: [{file: a.yaml}]"), "needs a path"],
    [web("user: !remove a"), "Unresolved tag: !remove"],
    [web("depends_on: [db]"), "db is not a service"],
    [web("volumes: ['db:/db']"), "not under the top-level volumes"],
    [web("healthcheck: often"), "must be a mapping"],
    [web("", "  Web: {image: nginx}"), "is the name of another container too"],
  ];
  for (const [compose, message] of wrong) {
    const { code, err } = await convert(compose, {}, "--waive ports --waive volumes");
    assertStringIncludes(err, message);
    assertEquals(code, EXIT.badDocument);
  }
});

Deno.test("from-compose reports a folder that it may not read, such as a database's, as a loss", async () => {
  const { readDir } = Deno;
  using restore = new DisposableStack();
  restore.defer(() => Deno.readDir = readDir);
  // No mode keeps root out.
  Deno.readDir = () => {
    throw new Deno.errors.PermissionDenied("Permission denied");
  };
  const [compose, files] = [web("volumes: ['./db:/db']"), { "db/table": "rows" }];
  const { code, err } = await convert(compose, files);
  assertStringIncludes(err, "services.web.volumes[0]: cannot be read");
  assertEquals(code, EXIT.badDocument);
  const { first } = await converted(compose, files, "--waive volumes");
  assertEquals(first.volumes, [{ type: "named", source: "shop_folder_db", target: "/db", checkout: {} }]);
});

Deno.test("from-compose stops a project that multiplies its files, keys or variables", async (t) => {
  const lines = (count: number, line: (index: number) => string) =>
    Array.from({ length: count }, (_, index) => line(index)).join("\n");
  const services = (keys: string) => `services:\n${lines(60, (index) => `  s${index}: {image: nginx, ${keys}}`)}\n`;
  const large = `LARGE=${"x".repeat(500_000)}\n`;
  const projects: Record<string, [string, Files?]> = {
    "a base that every service extends": [
      services("extends: {file: base.yaml, service: base}"),
      { "base.yaml": `services: {base: {environment: {A: ${"x".repeat(500_000)}}}}` },
    ],
    "a chain of bases, each with a long list": [services("extends: {file: base.yaml, service: b0}"), {
      "base.yaml": `x-list: &list [${"A,".repeat(5_000)}]\nservices:\n  b10: {image: nginx}\n` +
        lines(10, (index) => `  b${index}: {environment: *list, extends: b${index + 1}}`),
    }],
    "files that each include the next twice": [
      web("", "include: [0.yaml]"),
      Object.fromEntries(Array.from({ length: 31 }, (_, index) => [
        `${index}.yaml`,
        index === 30 ? "services: {}" : `include: [${index + 1}.yaml, ${index + 1}.yaml]`,
      ])),
    ],
    "a reset in every service, of a long list": [
      services("extends: {file: base.yaml, service: base}, environment: {A: !reset null}"),
      { "base.yaml": `services: {base: {environment: [${"A,".repeat(10_000)}]}}` },
    ],
    "a variable in every service": [services("environment: {A: $LARGE}"), { ".env": large }],
    "a variable that is passed on": [services("environment: [LARGE]"), { ".env": large }],
    "a variable in every line of .env": [web(""), { ".env": large + lines(60, (index) => `A${index}=$LARGE`) }],
    "an env_file in every service": [services("env_file: large.env"), { "large.env": large }],
    "a folder in every service": [
      services("volumes: [./files:/files:ro]"),
      Object.fromEntries(Array.from({ length: 10 }, (_, index) => [`files/${index}`, "x".repeat(50_000)])),
    ],
  };
  for (const [name, [compose, files]] of Object.entries(projects)) {
    await t.step(name, async () => {
      const { code, err } = await convert(compose, files);
      assertStringIncludes(err, "it expands to more than 16777216 bytes");
      assertEquals(code, EXIT.badDocument);
    });
  }
});

Deno.test("from-compose reads a file once, however many services extend it", async () => {
  const base = `# ${"x".repeat(500_000)}\nservices: {base: {image: nginx}}`;
  const services = Array.from(
    { length: 64 },
    (_, index) => `  s${index}: {extends: {file: base.yaml, service: base}}\n`,
  );
  const { others } = await converted(`services:\n${services.join("")}`, { "base.yaml": base });
  assertEquals(others.length, 63);
});

Deno.test("from-compose names NET_RAW where a service runs ping, and grants it only if the file does", async () => {
  const cases = {
    "command: ping gateway": true,
    "entrypoint: [/bin/ping], command: [gateway]": true,
    "command: [sh, -c, 'while sleep 2; do ping -c 1 db && echo up; done']": true,
    "healthcheck: {test: 'timeout 5 ping -c 1 192.0.2.1 || exit 1'}": true,
    "healthcheck: {test: [CMD, busybox, ping6, '::1']}": true,
    "healthcheck: {test: [CMD, mysqladmin, ping, -h, localhost]}": false,
    "healthcheck: {test: 'redis-cli ping | grep PONG'}": false,
    "healthcheck: {test: 'curl -f http://localhost/ping || exit 1'}": false,
    "command: ping gateway, cap_add: [NET_RAW]": false,
    "command: ping gateway, cap_drop: [ALL]": false,
  };
  for (const [keys, isNamed] of Object.entries(cases)) {
    const { err, first } = await converted(web(keys));
    assertEquals(err.includes("NET_RAW"), isNamed, keys);
    assertEquals(first.capabilities?.add, keys.includes("cap_add") ? ["NET_RAW"] : undefined);
  }
});

Deno.test("from-compose says that NET_ADMIN and NET_RAW have no power on the host's network, and keeps them", async () => {
  const rights = "cap_add: [NET_ADMIN, cap_net_raw, CHOWN]";
  const { err, first } = await converted(web(`network_mode: host, ${rights}`));
  assertEquals(noted(err, "no power on the host's network"), ["web: NET_ADMIN", "web: NET_RAW"]);
  assertEquals(first.capabilities, { add: ["NET_ADMIN", "NET_RAW", "CHOWN"] });
  assertEquals((await converted(web(`${rights}, ${NO_CHECK}`))).err, "");
  const pinging = await converted(web("network_mode: host, command: ping gateway"));
  assertEquals(noted(pinging.err, "ping fail on the host's network"), ["web"]);
  assert(!pinging.err.includes("NET_RAW"), pinging.err);
});

Deno.test("from-compose notes a mount of /etc/timezone, but not of /etc/localtime", async () => {
  const notes = async (path: string) => (await converted(web(`volumes: ["${path}:${path}:ro"], ${NO_CHECK}`))).err;
  assertEquals(noted(await notes("/etc/timezone"), "Debian 13 has no /etc/timezone"), ["web"]);
  assertEquals(await notes("/etc/localtime"), "");
});

Deno.test("from-compose notes an image that comes from a variable's default", async () => {
  const compose = 'services:\n  web: {image: "app:${TAG:-latest}", restart: "${RESTART:-always}", ' + `${NO_CHECK}}`;
  for (const files of [{}, { ".env": "TAG=" }]) {
    const { err } = await converted(compose, files);
    assertEquals(noted(err, "a variable's default"), ["web: app:latest; for another image, pass --env TAG=VALUE"]);
  }
  assertEquals((await converted(compose, {}, "--env TAG=1.1")).err, "");
  assertEquals((await converted(compose, { ".env": "TAG=1.1" })).err, "");
});

Deno.test("from-compose carries over a long stop, unless it is waived or its chain is too long", async () => {
  const secondsOf = async (keys: string, flags = "") =>
    (await converted(web(keys), {}, flags)).first.stopTimeoutSeconds;
  assertEquals([await secondsOf(""), await secondsOf("stop_grace_period: 10m")], [undefined, 600]);
  assertEquals(await secondsOf("stop_grace_period: 2m", "--waive stop_grace_period"), 30);
  assertEquals(await secondsOf("stop_grace_period: 1h", "--waive stop_grace_period"), 600);
  const chain = web("stop_grace_period: 10m, depends_on: [db]", "  db: {image: redis, stop_grace_period: 1m}");
  assertStringIncludes(
    (await convert(chain)).err,
    "services.web: in the manifest, stopTimeoutSeconds: makes 660 seconds along dependsOn (web 600, db 60), at most 600",
  );
});

Deno.test("from-compose lists the command that sets each secret of --secret", async () => {
  const { err } = await converted(web("environment: [DB_PASSWORD]"), {}, "--secret DB_PASSWORD=shop-db");
  assertEquals(noted(err, "deliver each with its command"), ["web: fleetctl secret set shop-db --group edge"]);
});

Deno.test("from-compose carries over init, unless it is waived", async () => {
  const compose = web("init: true", "  db: {image: redis, init: yes}");
  const { err, first, others } = await converted(compose);
  assertEquals([first.init, others[0]?.init, noted(err, "catatonit")], [true, true, ["web, db"]]);
  const plain = (await converted(web(""))).first;
  for (const [waiver, dbInit] of [["init", undefined], ["web.init", true]] as const) {
    const waived = await converted(compose, {}, `--waive ${waiver}`);
    assertEquals([waived.first, waived.others[0]?.init], [plain, dbInit]);
    assertStringIncludes(waived.err, "waived: services.web.init");
  }
  for (const value of ["false", "null", "$UNSET"]) assertEquals((await converted(web(`init: ${value}`))).first, plain);
  assertStringIncludes((await convert(web("init: /sbin/tini"))).err, "services.web.init: must be true or false");
});
