/**
 * Limits of the dashboard.
 *
 * @module
 */

/** How often an open page asks for changes, and the dashboard checks its connection, in ms. */
export const DASHBOARD_POLL_MS = 3_000;
/** A page that gets no answer for this long says that it is out of date, in ms. */
export const DASHBOARD_OLD_AFTER_MS = 10_000;
/** How long a page waits for a read from NATS before it answers with what it has, in ms. */
export const DASHBOARD_READ_WAIT_MS = 300;
/** A read is reused for at least this long, in ms, so that more viewers do not mean more load on NATS. */
export const DASHBOARD_READ_FRESH_MS = 2_000;
/** A slow read is reused for this many times its duration, which bounds its share of the CPU. */
export const DASHBOARD_READ_REST_FACTOR = 8;
/** A read that no page has asked for is dropped after this long, in ms. */
export const DASHBOARD_READ_KEPT_MS = 60_000;
/** Devices or resources per page: small enough to refresh on a phone. */
export const DASHBOARD_ROWS_MAX = 100;
/** Ended runs per page. */
export const DASHBOARD_RUNS_MAX = 50;
/** Maximum size of a submitted form, in bytes. Larger manifests belong in files. */
export const DASHBOARD_FORM_MAX_BYTES = 1_048_576;
/** The default port of a team's dashboard. */
export const DASHBOARD_PORT_DEFAULT = 8_470;
