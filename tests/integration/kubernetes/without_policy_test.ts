/** The tests that share an API server whose CRDs no admission policy protects. Each file also runs alone. */
import "./side_by_side.ts";
import "./life_cycle.ts";
import "./full_buckets.ts";
// Last, because it deletes CRDs and restores etcd.
import "./losses.ts";
