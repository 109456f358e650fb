import { assertEquals } from "@std/assert";
import { convert, converted, noted, web } from "../../testing/fleetctl/compose_projects.ts";

/** Shortens each explanation to its first words, so that a test shows the layout. */
function outline(err: string): string {
  return err.replace(/^(note:(?: \S+){4}|\S+ (?:waived|error): \S+).*/gm, "$1");
}

Deno.test("from-compose explains each kind of note once, with changes of behaviour first and errors last", async () => {
  const { err } = await convert(
    `x-common: &common {image: app, restart: always, logging: {driver: syslog}}
services:
  db: {<<: *common, pid: host, volumes: ["data:/data"], devices: [/dev/a, /dev/b]}
  app: {<<: *common, privileged: true, volumes: ["data:/data"]}
  web: {<<: *common, volumes: ["./conf.d:/etc/nginx/conf.d:ro"]}
volumes: {data: null}`,
    { "conf.d/shop.conf": "" },
    "--waive privileged",
  );
  assertEquals(
    outline(err),
    `compose.yaml:4: waived: services.app.privileged:

Differences from Docker:
note: these services have no
  compose.yaml:3: db, app, web

Before you apply:
note: the data is kept
  compose.yaml:3: db, app: data becomes shop_data
note: root must grant the
  compose.yaml:3: db: install.sh --allow-device /dev/a
  compose.yaml:3: db: install.sh --allow-device /dev/b

Also:
note: logging is left out:
  compose.yaml:3: db, app, web

compose.yaml:3: error: services.db.pid:
fleetctl: Cannot convert compose.yaml: 1 error
`,
  );
});

Deno.test("from-compose says nothing about keys that make no difference", async () => {
  const { err } = await converted(web(
    `expose: [80], attach: true, develop: {watch: [{path: .}]}, annotations: {a: b}, healthcheck: {test: ok},
    deploy: {labels: {a: b}}, ports: [{target: 80, published: 8080, app_protocol: http}],
    depends_on: {debug: {condition: service_started, required: false}},
    volumes: ["/a:/tmp", {type: bind, source: /tmp, target: /tmp, consistency: cached}]`,
    "networks: {default: {labels: {a: b}}}",
  ));
  assertEquals(err, "");
});

Deno.test("from-compose names the services without a health check, except jobs that others wait for", async () => {
  const { err } = await converted(`
services:
  plain: {image: a, depends_on: {My_Job: {condition: service_completed_successfully}}}
  empty: {image: a, healthcheck: {disable: false}}
  checked: {image: a, healthcheck: {test: ok}}
  extended: {image: a, x-harmony-fleet: {healthCheck: {command: [ok]}}}
  declined: {image: a, healthcheck: {test: [NONE]}}
  My_Job: {image: a}`);
  assertEquals(noted(err, "a rollout ignores"), ["plain, empty"]);
});
