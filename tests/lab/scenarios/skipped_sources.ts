/**
 * System upgrades on a device with two repositories, of which one can no longer be used.
 *
 * @module
 */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { AptRepository } from "../apt_repository.ts";
import type { Scenario } from "../scenario.ts";
import { FAST_APT, withApt } from "../system_upgrade_lab.ts";

const APP = { name: "lab-app", version: "1.0" } as const;
const TOOL = { name: "lab-tool", version: "1.0" } as const;
const OLD = { name: "lab-old", version: "1.0" } as const;
const EXTRA = { name: "lab-extra", version: "1.0" } as const;
const SOURCE = "/etc/apt/sources.list.d/extra.list";
const KEY = "/etc/apt/keyrings/extra.asc";

export const skippedSources: Scenario = {
  name: "apt-skipped-sources",
  title: "a source that is down, gone or has another key is skipped, and another source's package can remove it",
  options: { updaterBounds: FAST_APT },
  run: (lab) =>
    withApt(lab, [APP, TOOL, OLD], async (apt) => {
      const { device, kind: { hostAddress } } = lab;
      const versions = () => Promise.all([APP, TOOL, OLD, EXTRA].map(({ name }) => apt.version(name)));
      await using extra = await AptRepository.start(hostAddress);
      const name = `http://${hostAddress}:${extra.port} stable`;
      await device.write(KEY, await extra.key());
      await device.write(SOURCE, extra.sourcesLine.replace(extra.keyPath, KEY));
      await extra.add(EXTRA);
      await device.sh("apt-get update -q && apt-get install -qy lab-extra");
      // The device has seen this version while it could still trust the source, and must not install it now.
      await extra.add({ ...EXTRA, version: "2.0" });
      await device.sh("apt-get update -q");

      await extra.setFault("down");
      const unreachable = await apt.ended(await apt.request(), "failed SourcesUnreachable");
      assertEquals(unreachable.error, `upgraded without ${name} (unreachable)`);
      assertEquals(await versions(), ["1.0", "1.0", "1.0", "1.0"]);

      await extra.setFault("none");
      await device.sh("apt-get update -q");
      await apt.repository.add({ ...APP, version: "2.0" }, { ...TOOL, version: "2.0", conflicts: OLD.name });
      await extra.setFault("other-key");
      const first = await apt.request();
      await apt.goesDown(first);
      await device.boot();
      const { error, summary, firstHeartbeat } = await apt.ended(first, "failed SourcesSkipped");
      assertEquals(error, `upgraded without ${name} (signature or key not valid)`);
      assertEquals(await versions(), ["2.0", "1.0", "1.0", "1.0"]);
      assertEquals(summary?.kept?.names, [TOOL.name]);
      assertEquals(firstHeartbeat?.bootId, summary?.bootIdAfter ?? "a new boot");

      await extra.setFault("gone");
      const idle = await apt.ended(await apt.request(), "failed SourcesSkipped");
      assertStringIncludes(idle.error ?? "", `${name} (gone)`);
      assertEquals(idle.summary?.bootIdAfter, undefined);

      await apt.repository.add({ ...APP, version: "3.0", postinst: `rm ${SOURCE}` });
      const correction = await apt.request();
      await apt.reboots();
      await apt.ended(correction, "failed SourcesSkipped");
      await apt.upgrades(await apt.request());
      assertEquals(await versions(), ["3.0", "2.0", "", "1.0"]);
    }),
};
