/**
 * The tables of `docs/reference/containers.md`.
 *
 * @module
 */
import { checkout } from "../../contracts/containers/checkout.ts";
import { podmanV0, workloadContainer } from "../../contracts/containers/podman_workload.ts";
import { schemaOf } from "../../contracts/core/schema.ts";
import { fieldTable, rulesOf } from "./fields.ts";

/** A container's fields by subject. A field that is not listed here is in the table of the subject `process`. */
const CONTAINER_SUBJECTS: Readonly<Record<string, readonly string[]>> = {
  start: ["restartPolicy", "stopSignal", "stopTimeoutSeconds", "dependsOn"],
  health: ["healthCheck"],
  environment: ["env", "deviceEnv"],
  secrets: ["secrets"],
  network: ["ports", "networkMode", "sharedNetwork", "aliases", "hostname", "extraHosts", "sysctls"],
  volumes: ["volumes", "tmpfs"],
  files: ["files", "packedFiles"],
  privileges: ["devices", "capabilities", "readOnlyRoot", "noNewPrivileges"],
  limits: ["limits", "shmSizeMiB", "ulimits"],
};

export function containerBlocks(): Record<string, string> {
  const container = schemaOf(workloadContainer);
  const subjects = Object.keys(CONTAINER_SUBJECTS);
  const subjectOf = (name: string) => subjects.find((each) => CONTAINER_SUBJECTS[each]?.includes(name)) ?? "process";
  const tables = ["process", ...subjects].map((subject) => [
    `container ${subject}`,
    fieldTable(container, {
      has: (name) => subjectOf(name) === subject,
      elsewhere: [[schemaOf(checkout), "#checkouts"]],
    }),
  ]);
  return {
    "workload": fieldTable(schemaOf(podmanV0), { elsewhere: [[container, "#image-and-process"]] }),
    "container rules": rulesOf(container).map((rule) => `* ${rule}`).join("\n"),
    "checkout": fieldTable(schemaOf(checkout)),
    ...Object.fromEntries(tables),
  };
}
