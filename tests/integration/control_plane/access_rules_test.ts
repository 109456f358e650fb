/** `fleetctl access` on a real server, and what a restore and a resume do to the rules. */
import { assert, assertEquals, assertFalse, assertMatch, assertRejects, assertStringIncludes } from "@std/assert";
import { accessRuleKey } from "../../../contracts/access/access_rule.ts";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { API_PREFIX, HELP_DESK_USER, keySubject, streamName } from "../../../contracts/subjects.ts";
import { findApiToken, ruleKeyOfToken } from "../../../fleet/access_rules/api_tokens.ts";
import { AccessRuleStore } from "../../../fleet/access_rules/rule_store.ts";
import { EmbeddedStore } from "../../../fleet/stores/embedded.ts";
import { restore } from "../../../fleetctl/nats/backup/backup.ts";
import { Folder } from "../../../fleetctl/nats/folder/folder.ts";
import { readStreamFacts } from "../../../lib/bus/admin/stream_archive.ts";
import { snapshotMap } from "../../../lib/bus/snapshot_map.ts";
import { loadConfig } from "../../../operator/config.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { asAdmin, fails, fleetctl, succeeds } from "../../../testing/fleetctl/run_command.ts";
import { startOperator } from "../../../testing/operator/start_operator.ts";
import { type ControlPlane, startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import { eventuallyByCommand } from "../../../testing/servers/nats/nats_cluster.ts";

const STREAM = streamName(BUCKETS.accessRules);

async function openFleet(plane: ControlPlane) {
  const bus = await plane.connect("admin");
  await bus.ensureBuckets(BUCKET_SPECS, 10, 1);
  const store = new AccessRuleStore(bus);
  const access = `${asAdmin(plane)} access`;
  return {
    bus,
    store,
    access,
    nats: `${asAdmin(plane)} nats`,
    addProgram: async (name: string) => (await succeeds(`${access} add ${name} --role reader --all-devices`)).trim(),
    states: async () => Object.fromEntries((await store.list()).rules.map(({ name, state }) => [name, state])),
    async admits(token: string) {
      const rule = await store.get(ruleKeyOfToken(token) ?? "");
      return rule?.state === "active" && findApiToken(rule, token) !== undefined;
    },
  };
}

Deno.test("fleetctl access", async (t) => {
  await using plane = await startControlPlane({ deviceIds: ["till"], helpDesk: true });
  await fails(`${asAdmin(plane)} access list`, 5, "install.sh --control-plane");
  const { access, addProgram, admits, bus, states, store } = await openFleet(plane);
  const resources = new EmbeddedStore(await bus.bucket(BUCKETS.resources));
  for (const region of ["north", "south", "west"]) {
    await resources.create("Device", { name: region, labels: { region }, spec: { groups: [] } });
  }

  await t.step("says what it grants, and on how many devices", async () => {
    const added = await fleetctl(
      `${access} add Åsa@example.com --person --role reader -l region=north --or region=south`,
    );
    assertEquals([added.code, added.out], [0, ""], added.err);
    assertStringIncludes(added.err, "reader on the devices with region=north, or with region=south\nIt covers 2 of 3");
    assertStringIncludes(added.err, "unless dashboard.json has requireAccessRules");
    const next = await fleetctl(`${access} add bo --person --role reader -l region=north --or region=esat`);
    assertMatch(next.err, /It covers 1 of 3 devices now.\n.*warning: region=esat covers no device now.*\n$/);
    const { err } = await fleetctl(`${access} set åsa@EXAMPLE.com -l region=north -l type=till`);
    assertMatch(err, /Åsa@example.com changed: .* with region=north and type=till\n.*warning: it covers no device/);
    await fails(`${access} add åsa@example.com --person --role reader --all-devices`, 4, "it exists");
  });

  await t.step("refuses options that could be taken for another rule", async () => {
    const cases = {
      "": "either --selector or --all-devices",
      "-l=": "Expected label=value",
      "-l a=1 --all-devices": "cannot be used with",
      "-l a=1 -l a=2": "--or adds another selector",
      "-l a=1 -l b=2 --or a=3": "give -l once",
      "--or a=1": "give -l once",
      "--all-devices --expires 366d": "at most 365d",
      "--all-devices --expires 0": "--expires",
      "--all-devices --expires 1d --person": "cannot be used with",
    };
    for (const [options, text] of Object.entries(cases)) {
      await fails(`${access} add x --role reader ${options}`.trim(), 2, text);
    }
    await fails(`${access} add bo@example.com --role reader --all-devices`, 2, "add --person");
    await fails(`${access} add a\u202eb --person --role reader --all-devices`, 2, "printable");
  });

  await t.step("rotates and revokes a token, which no list and no history shows", async () => {
    const first = await addProgram("stock");
    const lost = (await succeeds(`${access} rotate stock`)).trim();
    const second = (await succeeds(`${access} rotate stock --replace-new`)).trim();
    assertEquals([await admits(first), await admits(lost), await admits(second)], [true, false, true]);
    await succeeds(`${access} rotate stock --finish`);
    await succeeds(`${access} revoke stock --dry-run`);
    assertEquals([await admits(first), await admits(second)], [false, true]);
    await fails(`${access} revoke typo stock`, 3, "no such rule", "access/stock revoked");
    const third = await addProgram("stock");
    assertEquals([await admits(second), await admits(third)], [false, true]);

    const records = await snapshotMap(await bus.bucket(BUCKETS.taskHistory), "action.>");
    const history = [...records.values()].map(({ value }) => JSON.parse(new TextDecoder().decode(value)));
    assertEquals(
      history.filter(({ name }) => name === "stock").map(({ action }) => action),
      ["Added", "Rotated", "NewTokenReplaced", "RotationFinished", "Revoked", "Added"],
    );
    const detailOf = (done: string) => history.find(({ action }) => action === done).detail;
    assertMatch(detailOf("Rotated"), /^the old token works until \d/);
    assertEquals(detailOf("Changed"), "reader on region=north,type=till (was reader on region=north or region=south)");
    const lists = await succeeds(`${access} list -o json`) + await succeeds(`${access} list -o wide`);
    assertMatch(lists, /stock +program +reader +Active +all/);
    const shown = JSON.stringify(history) + lists + (await fleetctl(`${access} revoke ${third}`)).err;
    for (const token of [first, second, third]) assertFalse(shown.includes(token) || shown.includes(sha256Hex(token)));
  });

  await t.step("gives a name to only one of two who add it at once", async () => {
    const add = () => fleetctl(`${access} add twin --role reader --all-devices`);
    const results = await Promise.all([add(), add()]);
    assertEquals(results.map(({ code }) => code).sort(), [0, 4]);
    assert(await admits(results.map(({ out }) => out).join("").trim()));
  });

  await t.step("revokes and deletes an unreadable rule", async () => {
    await (await bus.bucket(BUCKETS.accessRules)).put(accessRuleKey("odd"), bytesOf({ schema: 2 }));
    await fails(`${access} list`, 0, "1 unreadable rule");
    await fails(`${access} delete odd`, 4, "only a revoked rule");
    await succeeds(`${access} revoke odd`);
    await fails(`${access} delete odd`, 0, "odd now gets all pages");
    assertEquals(await store.find("odd"), null);
  });

  await t.step("lets viewers only read, and gives devices and the help desk nothing", async () => {
    const asViewer = `--config ${plane.dir}/dashboard/fleetctl.json access`;
    assertStringIncludes(await succeeds(`${asViewer} list`), "stock");
    await fails(`${asViewer} revoke stock`, 6, "read-only login");
    const password = { file: `${plane.dir}/dashboard/help-desk-password` };
    const desk = await plane.open({ auth: { kind: "password", user: HELP_DESK_USER, password } });
    const key = keySubject(BUCKETS.accessRules, accessRuleKey("stock"));
    for (const subject of [key, `${API_PREFIX}.DIRECT.GET.${STREAM}.${key}`]) {
      await assertRejects(() => desk.core.request({ subject, what: subject }), Error, "denied permission");
    }
    const till = await plane.connectDevice("till");
    await assertRejects(() => new AccessRuleStore(till).find("stock"), Error, "denied permission");
    assertEquals((await states()).stock, "active");
  });

  await t.step("revokes in a full bucket", async () => {
    const { config, state } = await readStreamFacts(bus.core, STREAM) ?? {};
    await bus.core.apiCall(`${API_PREFIX}.STREAM.UPDATE.${STREAM}`, { ...config, max_bytes: state?.bytes }, "shrink");
    await fails(`${access} add more --role reader --all-devices`, 1, "full");
    await succeeds(`${access} revoke stock`);
    assertEquals((await states()).stock, "revoked");
  });

  await t.step("keeps requireAccessRules, and refuses to remove the help desk that it needs", async () => {
    const file = `${plane.dir}/dashboard/dashboard.json`;
    const read = async () => JSON.parse(await Deno.readTextFile(file));
    await Deno.writeTextFile(file, JSON.stringify({ ...await read(), requireAccessRules: true }));
    await succeeds(`nats init --dir ${plane.dir}`);
    await fails(`nats init --dir ${plane.dir} --no-help-desk --yes`, 2, "requireAccessRules needs the help desk");
    const { helpDesk, requireAccessRules } = await read();
    assert(helpDesk && requireAccessRules);
  });
});

Deno.test("a restore suspends the rules before any device is back, and keeps later changes if it is cut", async () => {
  await using plane = await startControlPlane();
  const { access, addProgram, admits, bus, nats, states } = await openFleet(plane);
  const [leaked, kept] = [await addProgram("leaked"), await addProgram("kept")];
  const folder = `${plane.dir}/backup`;
  await succeeds(`${nats} backup ${folder}`);
  await succeeds(`${access} revoke leaked`);
  await succeeds(`${access} add ana --person --role reader -l region=north`);

  const cutAfterArchive = {
    onBucket: () => Promise.resolve(),
    warn: () => Promise.resolve(),
    onProgress(step: string) {
      if (step.startsWith(`writing ${BUCKETS.accessRules}`)) throw new Error("interrupted");
    },
  };
  await assertRejects(
    () => restore(bus.core, new Folder(folder), { replace: true }, cutAfterArchive),
    Error,
    "interrupted",
  );
  assertEquals(await readStreamFacts(bus.core, streamName(BUCKETS.deviceInfo)), null);
  await eventuallyByCommand(
    "the second restore",
    () => succeeds(`${nats} restore ${folder} --replace`).then(() => true),
  );
  assertEquals(await states(), { ana: "suspended", kept: "suspended", leaked: "revoked" });

  await fails(`${access} confirm kept leaked`, 4, "access/kept confirmed", "revoked or rotated", "it is revoked");
  await succeeds(`${nats} resume`);
  assertEquals([await admits(kept), await admits(leaked)], [true, false]);

  // A new server knows of no revocation.
  await bus.core.apiCall(`${API_PREFIX}.STREAM.DELETE.${STREAM}`, null, "lose the rules");
  await fails(`${nats} restore ${folder} --replace`, 0, "suspended 2 access rules");
  assertEquals(await states(), { kept: "suspended", leaked: "suspended" });
});

Deno.test("a backup without the bucket and a resume after a snapshot suspend the rules, and status names them", async () => {
  await using plane = await startControlPlane();
  const { access, addProgram, bus, nats, states } = await openFleet(plane);
  await bus.core.apiCall(`${API_PREFIX}.STREAM.DELETE.${STREAM}`, null, "go back to a version without rules");
  await succeeds(`${nats} backup ${plane.dir}/backup`);
  await bus.ensureBuckets(BUCKET_SPECS, 10, 1);
  await addProgram("stock");
  await succeeds(`${nats} restore ${plane.dir}/backup --replace`);
  assertEquals(await states(), { stock: "suspended" });
  await succeeds(`${access} confirm stock`);
  await succeeds(`${nats} resume`);

  await fails(`${nats} resume --dry-run`, 0, "suspend 1 access rule");
  assertEquals(await states(), { stock: "active" });
  await fails(`${nats} resume --yes`, 0, "suspended 1 access rule until 'fleetctl access confirm NAME': stock");
  assertEquals(await states(), { stock: "suspended" });

  await succeeds(`${access} add brief --role reader --all-devices --expires 1s`);
  const config = await loadConfig(`${plane.dir}/operator/operator.json`);
  await using _operator = startOperator({ config, connect: () => plane.connect("operator") });
  await eventuallyByCommand("the findings", async () => {
    await fails(`${asAdmin(plane)} status`, 0, "suspended 1 access rule: stock", "fleetctl access rotate brief");
    return true;
  });
});
