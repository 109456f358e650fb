/**
 * The calls of Zitadel's management API that `fleetctl device enroll` makes. Each answer names the place in Zitadel's
 * source (github.com/zitadel/zitadel, under `internal/`) that gives it.
 *
 * @module
 */
import type { TestIssuer } from "./test_issuer.ts";

/** HTTP status and gRPC code. api/grpc/gerrors/zitadel_errors.go picks the code, and grpc-gateway the status. */
const FAILURES = {
  notFound: [404, 5],
  alreadyExists: [409, 6],
  preconditionFailed: [400, 9],
  unauthenticated: [401, 16],
} as const;

function refuse(failure: keyof typeof FAILURES, id: string, key: string): Response {
  const [status, code] = FAILURES[failure];
  return Response.json({ code, message: `${key} (${id})`, details: [{ id, message: key }] }, { status });
}

/** A user of the token's organization, as `UserToPb` in api/grpc/user/converter.go shows it. */
export interface ZitadelUser {
  readonly userName: string;
  readonly state: string;
  /** Missing for a person. */
  readonly machine?: { readonly accessTokenType?: string };
}

interface Instance {
  /** By ID. */
  readonly users?: Map<string, ZitadelUser>;
  /** As releases before July 2024 do (zitadel/zitadel#8265). */
  readonly ignoresUserId?: boolean;
}

/** @returns the personal access token that it accepts */
export function addManagementApi(issuer: TestIssuer, { users = new Map(), ignoresUserId }: Instance = {}): string {
  const token = crypto.randomUUID();

  function addUser(
    { userId, userName, accessTokenType }: { userId: string; userName: string; accessTokenType: string },
  ) {
    const id = ignoresUserId ? `30000000000000000${users.size}` : userId;
    // AddMachineCommand in command/user_machine.go
    if (users.has(id)) return refuse("preconditionFailed", "COMMAND-k2una", "Errors.User.AlreadyExisting");
    // handleUniqueConstraints in eventstore/v3/unique_constraints.go, which ignores case
    if ([...users.values()].some((user) => user.userName.toLowerCase() === userName.toLowerCase())) {
      return refuse("alreadyExists", "V3-DKcYh", "Errors.User.AlreadyExists");
    }
    users.set(id, { userName, state: "USER_STATE_ACTIVE", machine: { accessTokenType } });
    // AddMachineUser in api/grpc/management/user.go
    return Response.json({ userId: id });
  }

  function getUser(id: string) {
    // GetUserByID in api/grpc/management/user.go, and in query/user.go
    if (!users.has(id)) return refuse("notFound", "QUERY-Dfbg2", "Errors.User.NotFound");
    return Response.json({ user: { id, ...users.get(id) } });
  }

  function addGrant(id: string, { projectId, roleKeys }: { projectId: string; roleKeys: string[] }) {
    // checkUserGrantPreConditionOld in command/user_grant.go, for all three
    if (!users.has(id)) return refuse("preconditionFailed", "COMMAND-4f8sg", "Errors.User.NotFound");
    if (projectId !== issuer.projectId) return refuse("preconditionFailed", "COMMAND-3n77S", "Errors.Project.NotFound");
    if (String(roleKeys) !== "device") {
      return refuse("preconditionFailed", "COMMAND-mm9F4", "Errors.Project.Role.NotFound");
    }
    // NewAddUserGrantUniqueConstraint in repository/usergrant: one grant per user and project
    if (issuer.devices.has(id)) return refuse("alreadyExists", "V3-DKcYh", "Errors.UserGrant.AlreadyExists");
    issuer.devices.add(id);
    return Response.json({ userGrantId: crypto.randomUUID() });
  }

  function addKey(id: string) {
    // checkAggregate and Detail in command/user_machine_key.go. A key grants no role.
    if (!users.has(id)) return refuse("preconditionFailed", "COMMAND-bnipwm1", "Errors.User.NotFound");
    const isGranted = issuer.devices.has(id);
    const keyDetails = btoa(issuer.newKeyFile(id));
    if (!isGranted) issuer.devices.delete(id);
    return Response.json({ keyDetails });
  }

  issuer.otherRoutes = ({ url, method, headers }, text) => {
    // api/authz, called by api/grpc/server/middleware/auth_interceptor.go
    if (headers.get("authorization") !== `Bearer ${token}`) {
      return refuse("unauthenticated", "AUTH-7fs1e", "Errors.Token.Invalid");
    }
    const [, id = "", part] = /\/management\/v1\/users\/([^/]+)(?:\/(grants|keys))?$/.exec(url) ?? [];
    if (method === "GET") return getUser(id);
    if (part === "grants") return addGrant(id, JSON.parse(text));
    if (part === "keys") return addKey(id);
    return id === "machine" ? addUser(JSON.parse(text)) : new Response(null, { status: 404 });
  };
  return token;
}
