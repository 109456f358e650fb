/**
 * `fleetctl access list`
 *
 * @module
 */
import type { Column } from "../../../fleet/display/blocks.ts";
import { ageOf, counted } from "../../../fleet/display/format.ts";
import { printableJson } from "../../../lib/printable.ts";
import type { OutputOptions } from "../../arguments.ts";
import { renderTable } from "../../render/table.ts";
import { note } from "../../render/terminal.ts";
import { tableLayout } from "../listing.ts";
import { devicesText, type Session } from "./session.ts";

const STATES = { active: "Active", suspended: "Suspended", revoked: "Revoked" };

export async function listCommand({ output }: OutputOptions, { nowMs, runner, store }: Session): Promise<void> {
  const { terminal } = runner.world;
  const { rules, unreadable } = await store.list();
  if (unreadable > 0) {
    await note(terminal, `warning: skipping ${counted(unreadable, "unreadable rule")}; a newer fleetctl may list more`);
  }
  const items = rules.map(({ allDevices = false, author, changedAt, holder, name, role, selectors, state, tokens }) => {
    const [expiresAt, previousExpiresAt] = state === "revoked" ? [] : tokens.map((one) => one.expiresAt).reverse();
    const isOver = (at?: string) => at !== undefined && Date.parse(at) <= nowMs();
    return {
      name,
      holder,
      role,
      state: state === "active" && isOver(expiresAt) ? "Expired" : STATES[state],
      allDevices,
      selectors,
      expiresAt,
      previousExpiresAt: isOver(previousExpiresAt) ? undefined : previousExpiresAt,
      changedAt,
      author,
    };
  });
  if (output === "json") return await terminal.out(printableJson({ items }));
  if (items.length === 0) return await note(terminal, "no access rules; 'fleetctl access add' makes one");
  const columns: Column<(typeof items)[number]>[] = [
    { title: "NAME", cell: ({ name }) => name },
    { title: "FOR", cell: ({ holder }) => holder },
    { title: "ROLE", cell: ({ role }) => role },
    { title: "STATE", cell: ({ state }) => state },
    { title: "DEVICES", cell: devicesText, cuttable: true },
    { title: "EXPIRES", cell: ({ expiresAt }) => expiresAt },
    { title: "OLD-TOKEN-UNTIL", optional: 2, cell: ({ previousExpiresAt }) => previousExpiresAt },
    { title: "CHANGED", optional: 3, cell: ({ changedAt }) => ageOf(changedAt, nowMs()) },
    { title: "BY", optional: 4, cell: ({ author }) => author.name ?? author.login },
  ];
  await terminal.out(renderTable(columns, items, tableLayout(output, terminal)));
}
