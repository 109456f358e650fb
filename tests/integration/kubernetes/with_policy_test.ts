/** The tests that share an API server with all of `deploy/kubernetes`. Each file also runs alone. */
// First, because it tests the installation on an empty cluster.
import "./manifests.ts";
import "./gitops.ts";
import "./client.ts";
