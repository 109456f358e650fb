/**
 * Builds sample statuses with the operator's own code, so that tests of their readers use what is really written.
 *
 * @module
 */
export { type DeploymentStatusFacts, nextDeploymentStatus } from "../../operator/deployments/deployment_status.ts";
export { nextReleaseStatus } from "../../operator/releases/release_status.ts";
