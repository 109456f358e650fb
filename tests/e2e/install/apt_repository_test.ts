import { assertEquals, assertStringIncludes } from "@std/assert";
import { firstInstall, InstallSandbox } from "./install_sandbox.ts";
import { installed } from "./installed_device.ts";

const SOURCE = "/etc/apt/sources.list.d/harmony-fleet.sources";
const KEY = "/etc/apt/keyrings/harmony-fleet.asc";
const LOGIN = "/etc/apt/auth.conf.d/harmony-fleet-subscription.conf";
const FLAT = `644 Types: deb\nURIs: https://apt.example/\nSuites: /\nSigned-By: ${KEY}\n`;

function keyText(content: string, kind = "PUBLIC"): string {
  return `-----BEGIN PGP ${kind} KEY BLOCK-----\n\n${content}\n-----END PGP ${kind} KEY BLOCK-----\n`;
}

async function keyOption(world: InstallSandbox, text: string): Promise<string[]> {
  await world.write(world.path("key.asc"), text);
  return ["--apt-key", world.path("key.asc")];
}

async function loginOption(world: InstallSandbox, text: string): Promise<string[]> {
  await world.write(world.path("login"), text);
  return ["--apt-login-file", world.path("login")];
}

async function aptFiles(world: InstallSandbox): Promise<(string | undefined)[]> {
  const tree = await world.tree();
  return [tree[SOURCE], tree[KEY]];
}

Deno.test("--apt-repository subscribes an image, --uninstall undoes that, and a run without options restores it", () =>
  InstallSandbox.use(async (world) => {
    await Deno.mkdir(world.device("/etc/apt"));
    const image = async (...args: string[]) => {
      const { code, err } = await world.run(["--root", world.root, ...args]);
      assertEquals([code, err], [0, ""]);
      return await aptFiles(world);
    };
    const release = await world.release("1.0.0");
    const fromWindows = await keyOption(world, `\ufeff${keyText("one").replaceAll("\n", "\r\n")}`);
    const options = [...firstInstall(world, release), "--apt-repository", "https://apt.example/", ...fromWindows];
    assertEquals(await image(...options, "--dry-run"), [undefined, undefined]);
    assertEquals(await image(...options), [FLAT, `644 ${keyText("one")}`]);
    assertEquals(await image("--uninstall"), [undefined, undefined]);
    assertEquals(await image("--from", release), [FLAT, `644 ${keyText("one")}`]);
  }));

Deno.test("each apt option changes only its own file, and a rerun keeps what a package has changed", () =>
  InstallSandbox.use(async (world) => {
    await Deno.mkdir(world.device("/etc/apt"));
    await installed(world, "--apt-repository", "https://apt.example/", ...await keyOption(world, keyText("one")));
    const again = async (...args: string[]) => {
      assertEquals((await world.live(["--from", world.path("release-1.0.0"), ...args])).code, 0);
      return await aptFiles(world);
    };
    assertEquals(await again(...await keyOption(world, keyText("two"))), [FLAT, `644 ${keyText("two")}`]);
    await Deno.writeTextFile(world.device(KEY), keyText("three"));
    assertEquals(await again("--apt-repository", "http://[::1]:8080/fleet stable main extra"), [
      `644 Types: deb\nURIs: http://[::1]:8080/fleet\nSuites: stable\nSigned-By: ${KEY}\nComponents: main extra\n`,
      `644 ${keyText("three")}`,
    ]);
    assertEquals(await again("--apt-repository", "none"), [undefined, undefined]);
    assertEquals(await again(), [undefined, undefined]);
  }));

Deno.test("--apt-repository replaces a source and a pin that were written by hand, and other runs keep them", () =>
  InstallSandbox.use(async (world) => {
    const byHand = ["/etc/apt/sources.list.d/harmony-fleet.list", "/etc/apt/preferences.d/harmony-fleet"];
    const otherPin = "/etc/apt/preferences.d/site";
    const paths = [...byHand, otherPin];
    for (const path of paths) await world.write(world.device(path), "# by hand\n");
    const leftAfter = async (...args: string[]) => {
      const { code, err } = await world.run(["--root", world.root, ...args]);
      assertEquals([code, err], [0, ""]);
      const tree = await world.tree();
      return paths.filter((path) => path in tree);
    };
    const release = await world.release("1.0.0");
    assertEquals(await leftAfter(...firstInstall(world, release)), paths);
    const key = await keyOption(world, keyText("one"));
    assertEquals(await leftAfter("--from", release, "--apt-repository", "https://apt.example/", ...key), [otherPin]);
  }));

Deno.test("a subscription keeps its login until root removes it, purges the device or names another repository", () =>
  InstallSandbox.use(async (world) => {
    await Deno.mkdir(world.device("/etc/apt"));
    const setup = [...firstInstall(world, await world.release("1.0.0")), ...await keyOption(world, keyText("one"))];
    const loginAfter = async (...args: string[]) => {
      const { code, out, err } = await world.run(["--root", world.root, ...args]);
      assertEquals([code, err, out.includes("s3cret")], [0, "", false]);
      const files = Object.entries(await world.tree()).filter(([, content]) => content.includes("s3cret"));
      return files.map((file) => file.join(" "));
    };
    const given = await loginOption(world, "\ufeffshops:s3cret:2\r\n\r\n");
    const subscription = [...setup, "--apt-repository", "https://apt.example/closed"];
    const login = [`${LOGIN} 600 machine https://apt.example/closed/ login shops password s3cret:2\n`];
    assertEquals(await loginAfter(...subscription, ...given, "--dry-run"), []);
    assertEquals(await loginAfter(...subscription, ...given), login);
    for (const args of [subscription, ["--uninstall"], setup]) assertEquals(await loginAfter(...args), login);
    const endings = [
      [...setup, "--apt-login-file", "none"],
      [...setup, "--apt-repository", "https://apt.example/closed/other"],
      [...setup.slice(0, -2), "--apt-repository", "none"],
      ["--uninstall", "--purge"],
    ];
    for (const args of endings) {
      assertEquals(await loginAfter(...subscription, ...given), login);
      assertEquals(await loginAfter(...args), [], args.at(-1));
    }
  }));

Deno.test("install.sh refuses a repository, key or login that apt cannot use", () =>
  InstallSandbox.use(async (world) => {
    const refuses = async (args: string[], expectedCode: number, message: string) => {
      const { code, err } = await world.live(args);
      assertStringIncludes(err, message);
      assertEquals([code, err.includes("s3cret"), await aptFiles(world)], [expectedCode, false, [
        undefined,
        undefined,
      ]]);
    };
    const repository = ["--apt-repository", "https://apt.example/"];
    await refuses(repository, 1, "has no /etc/apt");
    await Deno.mkdir(world.device("/etc/apt"));
    await refuses(repository, 64, "--apt-repository needs --apt-key");
    await refuses(await keyOption(world, keyText("one")), 64, "--apt-key needs --apt-repository");
    await refuses([...repository, "--uninstall"], 64, "cannot be combined");
    for (const url of ["apt.example", "https://site:s3cret@apt.example/", "https://apt.example/ stable"]) {
      await refuses(["--apt-repository", url], 64, "must look like https://apt.example/");
    }
    await refuses([...repository, ...await keyOption(world, keyText("s3cret", "PRIVATE"))], 1, "holds a private key");
    await refuses([...repository, ...await keyOption(world, keyText("one").slice(0, 50))], 1, "is not a public key");
    await refuses(await loginOption(world, "shops:s3cret"), 64, "--apt-login-file needs a repository");
    const subscription = [...repository, ...await keyOption(world, keyText("one"))];
    await refuses([...subscription, "--apt-login-file", "shops:s3cret"], 1, "cannot read the file of --apt-login-file");
    for (
      const text of ["", "s3cret", ":s3cret", "shops:s3cret two", "shops:s3cret\nmore", "a:s3cret".padEnd(2049, "x")]
    ) {
      await refuses([...subscription, ...await loginOption(world, text)], 1, "must be one line USER:PASSWORD");
    }
  }));
