import { assertEquals } from "@std/assert";
import { isFleetError } from "../../../contracts/core/errors.ts";
import { httpsFetcher } from "../../../lib/fetch/fetcher.ts";
import { withSystemAuthorities } from "../../../testing/servers/https/system_authorities.ts";
import { createTestAuthority } from "../../../testing/servers/https/test_authority.ts";
import { BYTES, CALM, MAX_BYTES, withWorld } from "./fetching_device.ts";

Deno.test("without a CA file, the system's CAs are trusted and reread for each fetch", () =>
  withWorld(async ({ authority, caFile, host }) => {
    const url = host.answer("/agent", { kind: "file", bytes: BYTES });
    const fetcher = httpsFetcher({ bounds: CALM });
    const fetched = async () => {
      let sizeBytes = 0;
      try {
        const request = { url, maxBytes: MAX_BYTES, sha256: "" };
        for await (const chunk of fetcher.fetch(request, new AbortController().signal)) sizeBytes += chunk.length;
        return sizeBytes;
      } catch (error) {
        return isFleetError(error) ? error.code : error;
      }
    };
    await withSystemAuthorities(caFile, async () => {
      await Deno.writeTextFile(caFile, (await createTestAuthority("another")).caCert);
      assertEquals(await fetched(), "E_FETCH_TLS");
      await Deno.writeTextFile(caFile, authority.caCert, { append: true });
      assertEquals(await fetched(), BYTES.length);
    });
  }));
