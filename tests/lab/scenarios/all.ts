/**
 * Every scenario of the lab.
 *
 * @module
 */
import type { Scenario } from "../scenario.ts";
import { ACCESS } from "./access.ts";
import { AGES } from "./ages.ts";
import { BAD_LINK } from "./bad_link.ts";
import { CANARIES } from "./canaries.ts";
import { CANDIDATES } from "./candidates.ts";
import { CLOCKS } from "./clock.ts";
import { COMPOSE_STACK } from "./compose_stack.ts";
import { DISK_USE } from "./disk_use.ts";
import { DOCKER_DIFFERENCES, LATE_MOUNTS } from "./docker_differences.ts";
import { BROWSER_ALONE, EVERYDAY_JOBS } from "./everyday_jobs.ts";
import { FAULTS } from "./faults.ts";
import { FIGURES } from "./figures.ts";
import { FLEET_UPGRADES } from "./fleet_upgrade.ts";
import { FORMS } from "./forms.ts";
import { FROM_COMPOSE } from "./from_compose.ts";
import { FULL_DISKS } from "./full_disks.ts";
import { FULL_VOLUMES } from "./full_volumes.ts";
import { GRANTS } from "./grants.ts";
import { HEALTH_CHECKS } from "./health_checks.ts";
import { IMAGE_DELTAS } from "./image_deltas.ts";
import { INSTALLATION } from "./installation.ts";
import { INTERRUPTIONS } from "./interruptions.ts";
import { NATS_UPGRADE } from "./nats_upgrade.ts";
import { NOT_READY } from "./not_ready.ts";
import { ONE_IMAGE } from "./one_image.ts";
import { LOST_SERVER } from "./lost_server.ts";
import { PODMAN } from "./podman.ts";
import { PODMAN_ENGINE } from "./podman_engine.ts";
import { PODMAN_UPGRADES } from "./podman_upgrades.ts";
import { POWER_CUTS } from "./power_cuts.ts";
import { CONTROL_PLANE } from "./control_plane.ts";
import { PRODUCTION_GUIDES } from "./production_guide.ts";
import { BEHIND_A_PROXY } from "./proxy.ts";
import { LONG_STOPS } from "./long_stops.ts";
import { REAL_STACK } from "./real_stack.ts";
import { REBOOTS } from "./reboots.ts";
import { RECOVERY } from "./recovery.ts";
import { RECURRING_WORK } from "./recurring_work.ts";
import { REPORTED_FIELDS } from "./reported_fields.ts";
import { RESUMED_PULLS } from "./resumed_pulls.ts";
import { STABLE_ADDRESSES } from "./stable_addresses.ts";
import { STACKS } from "./stacks.ts";
import { SUPPORT } from "./support.ts";
import { SYSTEM_UPGRADES } from "./system_upgrades.ts";
import { TASK_RUNS } from "./task_runs.ts";
import { UPDATER_PACKAGES } from "./updater_packages.ts";
import { UPGRADES } from "./upgrades.ts";
import { VOLUMES } from "./volumes.ts";
import { VOLUMES_COST } from "./volumes_cost.ts";
import { WAYS_BACK } from "./ways_back.ts";
import { WORKLOAD_CHANGES } from "./workload_changes.ts";
import { WORKLOAD_STORAGE } from "./workload_storage.ts";
import { WORKLOADS } from "./workloads.ts";

/** Every scenario of the lab. */
export const SCENARIOS: readonly Scenario[] = [
  ...UPGRADES,
  ...CANDIDATES,
  ...FORMS,
  ...AGES,
  ...INSTALLATION,
  ...PRODUCTION_GUIDES,
  CONTROL_PLANE,
  LOST_SERVER,
  ...FLEET_UPGRADES,
  NATS_UPGRADE,
  BEHIND_A_PROXY,
  BAD_LINK,
  ONE_IMAGE,
  EVERYDAY_JOBS,
  BROWSER_ALONE,
  ACCESS,
  ...INTERRUPTIONS,
  ...FAULTS,
  ...CLOCKS,
  ...FULL_DISKS,
  ...FULL_VOLUMES,
  ...WAYS_BACK,
  ...POWER_CUTS,
  ...PODMAN,
  ...PODMAN_ENGINE,
  ...WORKLOADS,
  ...WORKLOAD_CHANGES,
  ...WORKLOAD_STORAGE,
  ...HEALTH_CHECKS,
  RESUMED_PULLS,
  IMAGE_DELTAS,
  DISK_USE,
  ...GRANTS,
  ...STACKS,
  LATE_MOUNTS,
  DOCKER_DIFFERENCES,
  ...RECURRING_WORK,
  STABLE_ADDRESSES,
  COMPOSE_STACK,
  REAL_STACK,
  LONG_STOPS,
  FROM_COMPOSE,
  SUPPORT,
  ...VOLUMES,
  VOLUMES_COST,
  ...REBOOTS,
  ...RECOVERY,
  ...PODMAN_UPGRADES,
  ...SYSTEM_UPGRADES,
  ...TASK_RUNS,
  ...UPDATER_PACKAGES,
  ...NOT_READY,
  ...REPORTED_FIELDS,
  ...CANARIES,
  ...FIGURES,
];
