/**
 * What a device and its containers use right now, as `fleetctl top` prints it. The page never refreshes by itself,
 * because every answer costs the device work and traffic.
 *
 * @module
 */
import { usageAnswer } from "../../contracts/devices/usage.ts";
import { usageBlocks } from "../../fleet/devices/description/usage.ts";
import { type Block, section } from "../../fleet/display/blocks.ts";
import { commandLine, type RunCommand, shellText } from "../model/actions.ts";
import { containersPanel, copyable, description, noteBanners } from "../parts/blocks.ts";
import { heading, type Page } from "../parts/layout.ts";
import { h, link, remark, resourcePath, usagePath } from "../parts/markup.ts";

export async function usagePage(
  { hostName, name }: { readonly name: string; readonly hostName: string | undefined },
  run: RunCommand,
  { hidesCommand = false } = {},
): Promise<Page> {
  const line = (...flags: string[]) => commandLine({ command: "top" }, name, new URLSearchParams(), flags);
  const { notes, ok, output } = await run(line("--output=json"));
  const blocks = ok ? usageBlocks(usageAnswer(JSON.parse(output), "")) : [];
  const isOfDevice = (block: Block) => "fields" in block;
  const title = `Usage of ${name}`;
  const again = h`<p class="controls"><a class="button primary" href="${usagePath(name)}">Measure again</a></p>`;
  const body = [
    heading(title, ["Device ", link(resourcePath("Device", name), hostName ?? name)], again),
    noteBanners(notes),
    description([section("Device", ...blocks.filter(isOfDevice))]),
    containersPanel([section("Containers", ...blocks.filter((block) => !isOfDevice(block)))], name, true),
    ok && remark("Measured once, when this page was opened. A CPU of 100% is one whole core."),
    !hidesCommand && h`<p>${copyable(shellText(line().argv))}</p>`,
  ];
  return { title, body, isStatic: true, status: ok ? 200 : 422 };
}
