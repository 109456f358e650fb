/**
 * Documents for `fleetctl apply`, as a person would write them. Pure.
 *
 * @module
 */
import { RELEASE_SOAK_DEFAULT_S } from "../../contracts/releases/agent_release.ts";
import { API_VERSION } from "../../contracts/resources/resource.ts";

/** What a release says. */
export interface ReleaseText {
  readonly name: string;
  readonly version: string;
  readonly url: string;
  readonly sha256: string;
  readonly maxBytes: number;
  readonly group: string;
  /** The one device that it is for; all of the group when it is left out. */
  readonly deviceId?: string | undefined;
  /** The highest decides. Default 0 */
  readonly priority?: number | undefined;
}

/**
 * Devices with the group that authorizes them.
 *
 * @param deviceIds Their ids
 * @param group The group
 * @param isCanary Whether to label them as canaries
 */
export function devicesManifest(deviceIds: readonly string[], group: string, isCanary = false): string {
  return deviceIds.map((id) =>
    `apiVersion: ${API_VERSION}
kind: Device
metadata:
  name: ${id}${isCanary ? '\n  labels: {canary: "true"}' : ""}
spec:
  groups: [${group}]
`
  ).join("---\n");
}

/**
 * One release.
 *
 * @param release What it says
 * @param arch Architecture of its artifact
 */
export function releaseManifest(release: ReleaseText, arch: string): string {
  const { name, version, url, sha256, maxBytes, group, deviceId, priority = 0 } = release;
  const selector = deviceId === undefined
    ? "{}  # every device in the group"
    : `{matchLabels: {device-id: ${deviceId}}}`;
  return `apiVersion: ${API_VERSION}
kind: AgentRelease
metadata:
  name: ${name}
spec:
  version: ${version}
  artifacts:
    - arch: ${arch}
      form: script
      url: ${url}
      sha256: "${sha256}"
      maxBytes: ${maxBytes}
  allowedGroups: [${group}]
  targetSelector: ${selector}
  priority: ${priority}
  soakSeconds: 2  # for the demo only; the default is ${RELEASE_SOAK_DEFAULT_S}
`;
}

/** The deployment `web`, with one container for every device of a group. */
export function deploymentManifest(group: string): string {
  return `apiVersion: ${API_VERSION}
kind: FleetDeployment
metadata:
  name: web
spec:
  allowedGroups: [${group}]
  targetSelector: {}  # every device in the group
  podmanV0:
    containers:
      - name: app
        image: registry.example/shop/app:1.4
        ports: [{containerPort: 8080, hostPort: 8080}]
`;
}
