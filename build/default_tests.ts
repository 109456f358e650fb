/**
 * Decides which tests `./dev test` runs unless it is given `--all` or the name of a suite.
 *
 * @module
 */

interface Omission {
  /** What these tests are about. */
  readonly what: string;
  /** The suite that runs these tests. */
  readonly suite: string;
  /** Files, and folders with their final slash. */
  readonly paths: readonly string[];
}

/** The default run has every test that is not listed here, so a new test is in it until somebody decides otherwise. */
export const OMISSIONS: readonly Omission[] = [
  {
    what: "the store in Kubernetes, and the bus and the store on NATS 2.10",
    suite: "conformance",
    paths: ["tests/conformance/resource_store_kubernetes_test.ts", "tests/conformance/oldest_nats_test.ts"],
  },
  {
    what: "stories of whole fleets, and random rollouts of releases",
    suite: "simulation",
    paths: ["tests/simulation/fleet/", "tests/simulation/releases/release_model_test.ts"],
  },
  {
    what: "secrets, removals, staged rollouts and lost buckets in deployments",
    suite: "simulation",
    paths: [
      "tests/simulation/deployments/secrets_test.ts",
      "tests/simulation/deployments/removal_test.ts",
      "tests/simulation/deployments/staging_test.ts",
      "tests/simulation/deployments/lost_buckets_test.ts",
    ],
  },
  {
    what: "a power cut or a failing disk at every step of an agent upgrade",
    suite: "simulation",
    paths: [
      "tests/simulation/crash/power_cut_test.ts",
      "tests/simulation/crash/fault_matrix_test.ts",
      "tests/simulation/crash/read_only_disk_test.ts",
    ],
  },
  {
    what: "a fault at every step of a system upgrade or an image pull",
    suite: "simulation",
    paths: ["tests/simulation/system_upgrade/upgrade_crash_test.ts", "tests/simulation/pulls/pull_faults_test.ts"],
  },
  {
    what: "secured control planes, logins and artifact hosts",
    suite: "integration",
    paths: ["tests/integration/control_plane/", "tests/integration/identity/", "tests/integration/artifacts/"],
  },
  {
    what: "Kubernetes, Podman, Docker Compose, Prometheus's alerts and failures of NATS clusters",
    suite: "integration",
    paths: [
      "tests/integration/kubernetes/with_policy_test.ts",
      "tests/integration/kubernetes/without_policy_test.ts",
      "tests/integration/kubernetes/image_test.ts",
      "tests/integration/podman/",
      "tests/integration/fleetctl/compose_differential_test.ts",
      "tests/integration/metrics/alerts_test.ts",
      "tests/integration/metrics/notifications_test.ts",
      "tests/integration/cluster/",
    ],
  },
  {
    what: "the settings package and the fleet's packages under the real dpkg and apt",
    suite: "integration",
    paths: [
      "tests/integration/apt/closed_repository_test.ts",
      "tests/integration/apt/settings_package_test.ts",
      "tests/integration/updater/fleet_packages_test.ts",
      "tests/integration/updater/holding_back_test.ts",
      "tests/integration/updater/settings_run_test.ts",
    ],
  },
  {
    what: "cut connections, lost writes, and killed or competing operators",
    suite: "integration",
    paths: [
      "tests/integration/nats/cut_points_test.ts",
      "tests/integration/nats/bus_faults_test.ts",
      "tests/integration/operator/faults_test.ts",
      "tests/integration/operator/deployment_faults_test.ts",
      "tests/integration/operator/deployment_kill_test.ts",
      "tests/integration/operator/task_kill_test.ts",
      "tests/integration/operator/two_operators_test.ts",
      "tests/integration/operator/deployment_operators_test.ts",
    ],
  },
  {
    what: "the examples in the help, and what each command can remove",
    suite: "integration",
    paths: ["tests/integration/fleetctl/help_examples_test.ts", "tests/integration/fleetctl/consequences_test.ts"],
  },
  {
    what: "the builds, installer, dashboard, demo, manual's examples and failing upgrades",
    suite: "e2e",
    paths: ["tests/e2e/"],
  },
  { what: "earlier releases", suite: "compatibility", paths: ["tests/compatibility/"] },
  { what: "the lab", suite: "lab", paths: ["tests/lab/", "tests/vm/"] },
];

/** The default run has this one test of the `e2e` suite, to show that the real programs work together. */
export const WHOLE_UPGRADE_TEST = "tests/e2e/upgrade/good_upgrade_test.ts";

export function runsByDefault(path: string): boolean {
  const isOmitted = OMISSIONS.some(({ paths }) => paths.some((omitted) => path.startsWith(omitted)));
  return !isOmitted || path === WHOLE_UPGRADE_TEST;
}

/** What the default run says about the tests that it has left out. */
export function omissionLines(): string[] {
  return [
    "left out the tests of these subjects, which ./dev test --all runs:",
    ...OMISSIONS.map(({ suite, what }) => `  ${what} (./dev test ${suite})`),
  ];
}
