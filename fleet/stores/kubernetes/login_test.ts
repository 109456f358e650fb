import { assertEquals } from "@std/assert";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import { KubernetesLogin } from "./login.ts";

Deno.test("a token is read again as soon as the clock has been set back", async () => {
  const [clock, closing, token] = [new FakeClock(), new AbortController(), { value: "first" }];
  using _ = { [Symbol.dispose]: () => closing.abort() };
  const login = new KubernetesLogin({ server: "http://127.0.0.1", namespace: "fleet", token }, clock, closing.signal);
  await login.session();
  token.value = "second";
  assertEquals((await login.session()).headers.authorization, "Bearer first");
  clock.setNowMs(clock.nowMs() - 3_600_000);
  assertEquals((await login.session()).headers.authorization, "Bearer second");
});
