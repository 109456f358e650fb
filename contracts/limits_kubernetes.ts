/**
 * Limits for the Kubernetes store, and for moving a fleet between stores. Import them from `limits.ts`.
 *
 * @module
 */

const SECOND_MS = 1_000;
const MIB = 1_024 * 1_024;

/** Maximum size of a kubeconfig or a file that it names, in bytes: hundreds of clusters with their certificates. */
export const KUBECONFIG_MAX_BYTES = 8 * MIB;
/** Maximum length of any list in a kubeconfig: more than fits {@link KUBECONFIG_MAX_BYTES} in practice. */
export const KUBECONFIG_ITEMS_MAX = 10_000;
/** How long a token or certificate from a file is reused, in ms. The kubelet renews a token 2 minutes or more early. */
export const KUBE_LOGIN_REREAD_MS = 60 * SECOND_MS;
/** How long an exec plugin may take, in ms: a person may have to log in with a browser. */
export const KUBE_EXEC_TIMEOUT_MS = 300 * SECOND_MS;
/** How long a request may take, retries included, in ms: the API server's own limit. */
export const KUBE_REQUEST_TIMEOUT_MS = 60 * SECOND_MS;
/** Resources per page of a list: about 1 MB of devices, which is all that a listing holds undecoded. */
export const KUBE_PAGE_ITEMS = 500;
/** Silence after which a watch is given up for a new list, in ms. A live watch gets a bookmark every minute. */
export const KUBE_WATCH_STALL_MS = 150 * SECOND_MS;
/** Shortest lifetime of a watch, in s. Each asks for up to twice this, so that they do not end together. */
export const KUBE_WATCH_MIN_S = 300;
/** Ceiling of the first pause after a failed watch, in ms. A watch that ends sooner than this has failed too. */
export const KUBE_RETRY_MIN_MS = 800;
/** Ceiling of every later pause, in ms. A watch that lasts longer than this resets the backoff. */
export const KUBE_RETRY_MAX_MS = 30 * SECOND_MS;
/**
 * A rise of etcd's revision that is taken for a restore: half of the billion that etcd advises for `--bump-revision`,
 * and two months of 100 writes per second.
 */
export const KUBE_RESTORE_JUMP_REVISIONS = 500_000_000;

/** How often an operator checks which store is active, in ms. It bounds how long operators on two stores overlap. */
export const ACTIVE_STORE_POLL_MS = 2 * SECOND_MS;
/** Maximum size of a file that `fleetctl import` reads, in bytes: 100,000 devices of 4 KiB, twice the usual size. */
export const IMPORT_MAX_BYTES = 400 * MIB;
/** Devices that `fleetctl import` writes at once. An API server lets a person have about 50 requests in flight. */
export const IMPORT_CONCURRENCY = 16;
