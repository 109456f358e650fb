/**
 * Refuses to store a field that the running operator would drop. That can happen if `fleetctl` is upgraded
 * first, or the operator is taken back.
 *
 * @module
 */
import { FleetError } from "../contracts/core/errors.ts";
import type { ResourceKind } from "../contracts/resources/resource.ts";
import { qualifiedName } from "../fleet/kinds/registry.ts";
import { aroundWrites } from "../fleet/history/changes.ts";
import { type FleetAccess, reportedValue } from "../fleet/ports/fleet_access.ts";
import type { ResourceStore } from "../fleet/ports/resource_store.ts";
import { PREVIOUS_FIELDS, unknownField } from "../fleet/resources/known_fields.ts";
import { note, type Terminal } from "./render/terminal.ts";

const UPGRADE_OPERATOR = "upgrade fleet-operator, and on Kubernetes its CRDs";

/** A spec, or some of its members, that is about to be stored. */
interface SpecWrite {
  readonly kind: ResourceKind;
  readonly name: string;
  readonly spec: object;
}

type OperatorRecord = Awaited<ReturnType<FleetAccess["operatorInfo"]>>;

/**
 * Checks all specs of a command before it asks, previews or writes anything. Only warns if the operator's record is
 * absent or unreadable, because a fleet may be set up before its operator starts.
 *
 * @throws {FleetError} `E_STATE`
 */
export async function refuseDroppedFields(
  verb: string,
  writes: readonly SpecWrite[],
  { fleet, terminal }: { readonly fleet: Pick<FleetAccess, "operatorInfo">; readonly terminal: Terminal },
): Promise<void> {
  const record = await fleet.operatorInfo();
  for (const write of writes) {
    const field = checkFields(verb, write, record);
    if (field === undefined) continue;
    const risk = `if it does not know ${field} of ${qualifiedName(write.kind, write.name)}, ${UPGRADE_OPERATOR}`;
    return await note(terminal, `warning: the operator's version is unknown; ${risk}`);
  }
}

/** Wraps the fleet's store so that no command can write a field that the operator is known to drop. */
export function fieldCheckingStore(fleet: Pick<FleetAccess, "operatorInfo" | "store">): ResourceStore {
  const { store } = fleet;
  let record: Promise<OperatorRecord> | undefined;
  async function checked<T>(write: SpecWrite, run: () => Promise<T>): Promise<T> {
    // A failed read is not kept, so that a write that is repeated after a timeout reads again.
    record ??= fleet.operatorInfo().catch((error) => {
      record = undefined;
      throw error;
    });
    checkFields("store", write, await record);
    return await run();
  }
  return {
    ...aroundWrites(store, (_kind, _name, write) => write()),
    create: (kind, input) => checked({ ...input, kind }, () => store.create(kind, input)),
    replace: (kind, input, version) => checked({ ...input, kind }, () => store.replace(kind, input, version)),
    changeSpec: (kind, name, spec, ...rest) =>
      checked({ kind, name, spec }, () => store.changeSpec(kind, name, spec, ...rest)),
  };
}

/**
 * Throws if the operator would drop a field. If the operator is unknown, returns the first field that the previous
 * release would drop.
 */
function checkFields(verb: string, { kind, name, spec }: SpecWrite, record: OperatorRecord): string | undefined {
  const operator = reportedValue(record);
  const field = unknownField(kind, spec, { ...PREVIOUS_FIELDS, ...operator });
  if (field === undefined || operator === undefined) return field;
  const problem = `${field}: fleet-operator ${operator.version} is too old for this setting`;
  throw new FleetError(`Cannot ${verb} ${qualifiedName(kind, name)}: ${problem}; ${UPGRADE_OPERATOR}`, {
    code: "E_STATE",
  });
}
