/**
 * The logins of a device that joins with a token, without an agent.
 *
 * @module
 */
import { assert } from "@std/assert";
import {
  askerId,
  type Credential,
  type JoinAnswer,
  type JoinFile,
  joinFile,
} from "../../../contracts/membership/joining.ts";
import { askCallout } from "../../../lib/bus/client/ask_callout.ts";
import { DeviceKey, type KeyLogin, newDeviceSeed } from "../../../lib/bus/device_key.ts";
import type { KeyAuth } from "../../../lib/bus/nats_settings.ts";
import { asAdmin, succeeds } from "../../fleetctl/run_command.ts";
import type { ControlPlane } from "../nats/control_plane.ts";
import type { TestBus } from "../nats/test_bus.ts";

type Signer = DeviceKey["login"];

export class JoiningDevice {
  readonly key = new DeviceKey(newDeviceSeed());
  readonly file: JoinFile;
  readonly #plane: ControlPlane;
  /** From the last answer. */
  id = "";
  /** The last one that its own key signed. */
  lastLogin: KeyLogin = { nkey: "", sig: "", auth_token: "" };
  #receipt = "";

  constructor(plane: ControlPlane, file: JoinFile) {
    this.#plane = plane;
    this.file = file;
  }

  /** @param options Of `fleetctl token create` */
  static async withToken(plane: ControlPlane, options: string): Promise<JoiningDevice> {
    const text = await succeeds(`${asAdmin(plane)} token create --out - ${options}`);
    return new JoiningDevice(plane, joinFile(JSON.parse(text), ""));
  }

  get tokenId(): string {
    return this.file.token.slice(0, this.file.token.indexOf("."));
  }

  /** Asks with the token, or once it has joined with its receipt. */
  async ask(): Promise<JoinAnswer> {
    const { servers } = this.file;
    const auth = this.#auth(this.#question());
    const answer = await askCallout({ servers, name: "test", tls: { caFile: this.#plane.caFile }, auth });
    if (answer.state !== "refused") this.id = answer.deviceId;
    if (answer.state === "admitted") this.#receipt = answer.receipt;
    return answer;
  }

  /** @returns its id */
  join(): Promise<string> {
    return this.#expect("admitted");
  }

  /** @returns its id */
  waitsAs(): Promise<string> {
    return this.#expect("waiting");
  }

  logIn(signer?: Signer): Promise<TestBus> {
    return this.#plane.open({
      deviceId: this.id,
      auth: this.#auth({ purpose: "device", receipt: this.#receipt }, signer),
    });
  }

  /** The connection on which a device that has no receipt gets its answer. */
  openForAnswer(signer?: Signer): Promise<TestBus> {
    const auth = this.#auth({ purpose: "join", token: this.file.token }, signer);
    return this.#plane.open({ deviceId: askerId(this.key.publicKey), auth });
  }

  async #expect(state: JoinAnswer["state"]): Promise<string> {
    const answer = await this.ask();
    assert(answer.state === state, JSON.stringify(answer));
    return this.id;
  }

  #question(): Credential {
    return this.#receipt === ""
      ? { purpose: "join", token: this.file.token }
      : { purpose: "ask", receipt: this.#receipt };
  }

  #auth(credential: Credential, login: Signer = (...signed) => this.lastLogin = this.key.login(...signed)): KeyAuth {
    const key = Object.create(this.key, { login: { value: login } });
    return { kind: "key", key, fleetId: this.file.fleetId, credential };
  }
}
