import { assert, assertEquals } from "@std/assert";
import { Buffer } from "node:buffer";
import { RESOURCE_MAX_BYTES } from "../../contracts/core/limits.ts";
import { MANIFEST_MAX_BYTES } from "./read_input.ts";
import { FLEETCTL_PROBLEMS_MAX, MANIFEST_DOCUMENTS_MAX, readManifest, repeatedInputs } from "./read_manifest.ts";

const SHA = "a".repeat(64);
const RELEASE = `apiVersion: fleet.nationtech.io/v1alpha1
kind: AgentRelease
metadata:
  name: agent-1-5
spec:
  version: 1.5.0
  artifacts:
    - arch: x86_64
      form: script
      url: https://artifacts.example/fleet-agent-v1.5.0
      sha256: "${SHA}"
      maxBytes: 1048576
  allowedGroups: [production]
  targetSelector: {}
`;
const DEVICE = `apiVersion: fleet.nationtech.io/v1alpha1
kind: Device
metadata:
  name: device-1
  labels: {site: lab}
spec:
  groups: [production]
`;

const read = (text: string) => readManifest("fleet.yaml", new TextEncoder().encode(text));
const problemsOf = (text: string) =>
  read(text).problems.map(({ line, document, subject, message, hint }) => ({ line, document, subject, message, hint }));

Deno.test("readManifest() reads devices and releases from one file", () => {
  const { inputs, problems } = read(`${RELEASE}---\n${DEVICE}`);
  assertEquals(problems, []);
  assertEquals(inputs.map(({ place, input }) => [place.document, place.line, input.kind, input.name]), [
    [1, 1, "AgentRelease", "agent-1-5"],
    [2, 16, "Device", "device-1"],
  ]);
  assertEquals(inputs[1]?.input.labels, { site: "lab" });
});

Deno.test("readManifest() leaves revision and paused unset if the document omits them", () => {
  const spec = read(RELEASE).inputs[0]?.input.spec;
  assertEquals(spec !== undefined && ("revision" in spec || "paused" in spec), false);
  const given = read(`${RELEASE}  revision: 3\n  paused: true\n`).inputs[0]?.input;
  assert(given?.kind === "AgentRelease");
  assertEquals([given.spec.revision, given.spec.paused, given.spec.priority], [3, true, 0]);
  assertEquals("labels" in given, false);
});

Deno.test("readManifest() names the field, the line, the document and the nearest known name", () => {
  assertEquals(
    problemsOf(`${DEVICE}---\n${RELEASE.replace("maxBytes", "maxByte").replace("spec:", "spec:\n  x: 1")}`),
    [
      {
        line: 14,
        document: 2,
        subject: "AgentRelease/agent-1-5",
        message: "spec.x: is not a known field",
        hint: "known fields: version, artifacts, revision, paused, allowedGroups, targetSelector, priority, " +
          "soakSeconds, maxInFlight, waitForOffline, acknowledgedHold",
      },
      {
        line: 21,
        document: 2,
        subject: "AgentRelease/agent-1-5",
        message: "spec.artifacts[0].maxByte: is not a known field",
        hint: "did you mean maxBytes?",
      },
    ],
  );
});

Deno.test("readManifest() refuses bad values with their path", () => {
  const cases: readonly (readonly [string, string, string])[] = [
    ["https://artifacts", "http://artifacts", "spec.artifacts[0].url: has the scheme http:, must be https or oci"],
    ["1.5.0", `1.5.0-${"a".repeat(59)}`, "spec.version: has 65 characters, at most 64"],
    ["1.5.0", "../1", "spec.version: is not a semantic version such as 1.4.0"],
    ["1048576", "104857601", "spec.artifacts[0].maxBytes: is 104857601, must be from 1 to 104857600"],
    ["1048576", '"1 MB"', "spec.artifacts[0].maxBytes: must be an integer, not a string"],
    ["[production]", "[]", "spec.allowedGroups: has 0 items, at least 1"],
    ["[production]", "production", "spec.allowedGroups: must be a list, not a string"],
    ["arch: x86_64", "arch: riscv", 'spec.artifacts[0].arch: is "riscv", must be one of x86_64, aarch64'],
    [
      "name: agent-1-5",
      "name: Agent",
      "metadata.name: is not a resource name (lower-case letters, digits, inner hyphens and dots)",
    ],
    [
      "  allowedGroups",
      `    - {arch: x86_64, form: script, url: "https://b/", sha256: ${SHA}, maxBytes: 1}\n  allowedGroups`,
      "spec.artifacts[1]: is a second artifact for x86_64/script",
    ],
    [
      "artifacts.example",
      "artifacts.example:10080",
      "spec.artifacts[0].url: no device can fetch from port 10080, which belongs to another protocol",
    ],
  ];
  for (const [from, to, message] of cases) {
    assertEquals(read(RELEASE.replace(from, to)).problems.map((problem) => problem.message), [message]);
  }
});

Deno.test("readManifest() reports all problems at once", () => {
  const text = RELEASE.replace("1.5.0\n", "x\n").replace("form: script", "form: exe").replace(
    "kind:",
    "kinds: 1\nkind:",
  );
  assertEquals(read(text).problems.map(({ path }) => path), ["kinds", "spec.version", "spec.artifacts[0].form"]);
});

Deno.test("readManifest() suggests quotes only where they help", () => {
  const [problem] = problemsOf(DEVICE.replace("site: lab", "site: 1.50"));
  assertEquals(
    problem?.message,
    "metadata.labels.site: must be a label value (letters, digits and inner . _ -), not a number",
  );
  assertEquals(problem?.hint, 'YAML reads 1.50 as a value of that type; put it in quotes: "1.50"');
  for (const elsewhere of [RELEASE.replace("1.5.0", "1.50"), RELEASE.replace("[production]", "[{a: 1}, 5]")]) {
    const [where] = problemsOf(elsewhere);
    assertEquals([where?.hint, problemsOf(elsewhere).length > 0], [undefined, true]);
  }
});

Deno.test("readManifest() corrects invalid values whose meaning is clear", () => {
  const clear: [string, string][] = [
    ["name: agent-1-5", 'name: "agent-1-5 "'],
    [SHA, `sha256:${SHA}`],
    [SHA, SHA.toUpperCase()],
    ["[production]", '[" production"]'],
    ["maxBytes: 1048576", 'maxBytes: "1048576"'],
    ["spec:\n", "spec:\r"],
  ];
  const expected = read(RELEASE).inputs;
  for (const [from, to] of clear) assertEquals(read(RELEASE.replace(from, to)), { inputs: expected, problems: [] }, to);
});

Deno.test("readManifest() accepts merge keys, kubectl lists, and byte-order marks between documents", () => {
  const merged = RELEASE.replace("    - arch: x86_64\n", "    - &one\n      arch: x86_64\n").replace(
    "  allowedGroups",
    "    - <<: *one\n      arch: aarch64\n  allowedGroups",
  );
  const [release] = read(merged).inputs;
  assert(release?.input.kind === "AgentRelease");
  assertEquals(release.input.spec.artifacts.map(({ arch, sha256 }) => [arch, sha256]), [["x86_64", SHA], [
    "aarch64",
    SHA,
  ]]);
  const item = DEVICE.trimEnd().replaceAll("\n", "\n  ");
  for (const apiVersion of ["v1", "fleet.nationtech.io/v1alpha1"]) {
    const list = read(`apiVersion: ${apiVersion}\nkind: List\nitems:\n- ${item}\n`);
    assertEquals([list.inputs.map(({ input }) => input.name), list.problems], [["device-1"], []]);
  }
  assertEquals(read(`\ufeff${RELEASE}---\n\ufeff${DEVICE}`).problems, []);
  assertEquals(read(`${RELEASE}---\r\n\ufeff${DEVICE.replaceAll("\n", "\r\n")}`).problems, []);
});

Deno.test("readManifest() names the invisible character that came along with copied text", () => {
  const first = (from: string, to: string) => {
    const [problem] = problemsOf(DEVICE.replace(from, to));
    return [problem?.line, problem?.message];
  };
  const message = "has a no-break space (U+00A0), which YAML does not treat as whitespace";
  assertEquals(first("  name: device-1", "\u00a0 name: device-1"), [4, message]);
  assertEquals(first("name: device-1", "name:\u00a0device-1"), [4, message]);
  assertEquals(first("name: device-1", "name: device-1\u00a0"), [4, message]);
  assertEquals(
    first("name: device-1", "name: device-1\u200b")[1],
    message.replace("no-break space (U+00A0)", "zero-width space (U+200B)"),
  );
  // Within a text it is a part of the text.
  assertEquals(problemsOf(DEVICE.replace("spec:", "status: {note: 10\u00a0000}\nspec:")), []);
});

Deno.test("readManifest() names the first of thousands of mistakes with their lines, and counts the others", () => {
  const groups = Array.from({ length: 60_000 }, () => "- {}").join("\n  ");
  const { problems } = read(DEVICE.replace("groups: [production]", `groups:\n  ${groups}`));
  // One more says that the list is too long.
  assertEquals(problems.length, 60_001);
  assertEquals(problems.filter(({ line }) => line !== undefined).length, FLEETCTL_PROBLEMS_MAX);
});

Deno.test("readManifest() suggests the right kind and version", () => {
  assertEquals(problemsOf(DEVICE.replace("Device", "device"))[0]?.hint, "did you mean Device?");
  assertEquals(problemsOf(DEVICE.replace("v1alpha1", "v1"))[0]?.hint, "write apiVersion: fleet.nationtech.io/v1alpha1");
  assertEquals(
    problemsOf(DEVICE.replace("Device", "Pod"))[0]?.message,
    'kind: is "Pod", must be one of Device, AgentRelease, FleetDeployment, TaskRun, TaskSchedule',
  );
  assertEquals(problemsOf("services: {}")[0]?.hint?.includes("from-compose"), true);
  assertEquals(problemsOf("just text")[0]?.message, "document: must be an object, not a string");
});

Deno.test("readManifest() requires a device's name and label to match its ID", () => {
  assertEquals(
    problemsOf(DEVICE.replace("device-1", "device.1"))[0]?.message,
    "metadata.name: is not a device id (lower-case letters, digits and inner hyphens)",
  );
  const [problem] = problemsOf(DEVICE.replace("site: lab", "device-id: device-2"));
  assertEquals(problem?.message, 'metadata.labels.device-id: is "device-2", must be the name "device-1"');
  assertEquals(problem?.line, 5);
  assertEquals(problemsOf(DEVICE.replace("site: lab", "device-id: device-1")), []);
});

Deno.test("readManifest() accepts the output of get: stored metadata, status and lists", () => {
  const item = {
    apiVersion: "fleet.nationtech.io/v1alpha1",
    kind: "Device",
    metadata: {
      name: "device-1",
      uid: "00000000-0000-4000-8000-000000000001",
      resourceVersion: "7",
      generation: 2,
      creationTimestamp: "2026-01-31T12:00:00.000Z",
    },
    spec: { groups: [] },
    status: { anything: "goes" },
  };
  const { inputs, problems } = read(JSON.stringify({ apiVersion: item.apiVersion, kind: "DeviceList", items: [item] }));
  assertEquals(problems, []);
  assertEquals([inputs[0]?.input.resourceVersion, inputs[0]?.input.generation], ["7", 2]);
  const bad = { ...item, spec: { group: [] } };
  const [problem] = read(JSON.stringify({ kind: "DeviceList", items: [item, bad] }, null, 1)).problems;
  assertEquals([problem?.path, problem?.hint, problem?.line], ["items[1].spec.group", "did you mean groups?", 32]);
});

Deno.test("readManifest() limits the size of the file and of each document", () => {
  const problem = (text: string) => read(text).problems[0]?.message;
  assertEquals(problem(""), "file: has no documents");
  assertEquals(
    readManifest("f", new Uint8Array(11), { maxBytes: 10, maxDocuments: 1 }).problems[0]?.message,
    "file: has more than 10 bytes",
  );
  const big = `${DEVICE}status: "${"x".repeat(RESOURCE_MAX_BYTES)}"\n`;
  assert(problem(big)?.startsWith("document: has 2"), problem(big));
  const overhead = JSON.stringify({ a: "" }).length;
  assertEquals(
    problem(`a: "${"x".repeat(RESOURCE_MAX_BYTES - overhead + 1)}"`),
    `document: has ${RESOURCE_MAX_BYTES + 1} bytes as JSON, at most ${RESOURCE_MAX_BYTES}`,
  );
  assertEquals(problem(`a: "${"x".repeat(RESOURCE_MAX_BYTES - overhead)}"`), "apiVersion: is missing");
});

Deno.test("repeatedInputs() names the second document for a resource", () => {
  const { inputs } = read(`${DEVICE}---\n${RELEASE}---\n${DEVICE}`);
  assertEquals(repeatedInputs(inputs).map(({ document, message }) => [document, message]), [
    [3, "Device/device-1: is already defined in fleet.yaml, line 1"],
  ]);
});

Deno.test("readManifest() accepts a file at its limits, and rejects one above them", () => {
  const problem = (text: string) => read(text).problems[0]?.message;
  for (
    const [sizeBytes, expected] of [
      [MANIFEST_MAX_BYTES - 1, "file: has no documents"],
      [MANIFEST_MAX_BYTES, "file: has no documents"],
      [MANIFEST_MAX_BYTES + 1, `file: has more than ${MANIFEST_MAX_BYTES} bytes`],
    ] as const
  ) assertEquals(problem("#".padEnd(sizeBytes, "x")), expected);
  const documents = (count: number) => read("--- a\n".repeat(count)).problems;
  for (const count of [MANIFEST_DOCUMENTS_MAX - 1, MANIFEST_DOCUMENTS_MAX]) {
    assertEquals(documents(count).length, count);
  }
  assertEquals(documents(MANIFEST_DOCUMENTS_MAX + 1).map(({ message }) => message), [
    `file: has ${MANIFEST_DOCUMENTS_MAX + 1} documents, at most ${MANIFEST_DOCUMENTS_MAX}`,
  ]);
});

Deno.test("readManifest() holds a new deployment to rules that a stored one may break", () => {
  const deployment = (more: string) =>
    `apiVersion: fleet.nationtech.io/v1alpha1
kind: FleetDeployment
metadata: {name: web}
spec:
  allowedGroups: [edge]
  targetSelector: {}
  podmanV0:
    containers:
      - name: app
        image: registry.example/app:1
${more}`;
  const binds = deployment("        volumes: [{type: bind, source: /etc/harmony-fleet, target: /x}]\n");
  assertEquals(problemsOf(binds).map(({ line, message }) => [line, message.slice(0, 77)]), [
    [11, "spec.podmanV0.containers[0].volumes[0].source: /etc/harmony-fleet, which no c"],
  ]);
  const port = (hostIp: string) => `        ports: [{containerPort: 80, hostPort: 80, hostIp: "${hostIp}"}]\n`;
  assertEquals(problemsOf(deployment(port("999.1.2.3"))).map(({ message }) => message), [
    "spec.podmanV0.containers[0].ports[0].hostIp: 999.1.2.3 is not an IP address",
  ]);
  assertEquals(problemsOf(deployment(port("FE80::1"))), []);
});

Deno.test("readManifest() reads UTF-16, which PowerShell writes", () => {
  const bytes = Buffer.from(`\ufeff${DEVICE}`, "utf16le");
  assertEquals(readManifest("fleet.yaml", bytes), read(DEVICE));
  assertEquals(readManifest("fleet.yaml", bytes.swap16()), read(DEVICE));
});

Deno.test("readManifest() names code fences and comments from other formats", () => {
  const fence = "```";
  const cases = [
    [`${fence}yaml\n${DEVICE}${fence}\n`, 1, "remove the Markdown code fence (```)"],
    [`${DEVICE}${fence}\n`, 8, "remove the Markdown code fence (```)"],
    ['// ours\n{\n"kind": "Device"\n}', 1, "comments must start with #"],
    [`/* ours */\n${DEVICE}`, 1, "comments must start with #"],
  ] as const;
  for (const [text, line, cause] of cases) {
    assertEquals(problemsOf(text).map((one) => [one.line, one.message]), [[line, `cannot be read as YAML: ${cause}`]]);
  }
});

Deno.test("readManifest() names an invisible character inside a rejected value", () => {
  for (const name of ["dev\u200bice-1", '"device-1\u200b"']) {
    const hints = problemsOf(DEVICE.replace("device-1", name)).map(({ hint }) => hint);
    assertEquals(hints, ["the value contains a zero-width space (U+200B)"]);
  }
});

Deno.test("readManifest() reports more problems than a call can have arguments", () => {
  const item = JSON.stringify({
    apiVersion: "fleet.nationtech.io/v1alpha1",
    kind: "Device",
    metadata: { name: "a" },
    spec: { groups: Array(5_000).fill(1) },
  });
  assertEquals(read(`kind: List\nitems:\n- &a ${item}\n${"- *a\n".repeat(29)}`).problems.length, 30 * 5_001);
});
