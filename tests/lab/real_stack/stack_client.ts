/**
 * A client that judges the real stack from outside its device. It writes and reads rows through nginx all the time.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { setTimeout as pause } from "node:timers/promises";
import { tryProgram } from "../../../testing/run_program.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import type { Device } from "../device.ts";
import { LabDevice } from "../lab_device.ts";
import { ClientRecord } from "./client_record.ts";
import { STACK_PORT } from "./real_stack.ts";

/** So many good rounds in a row show that an outage is over. */
const STEADY_ROUNDS = 8;
const SERVED_TIMEOUT_MS = 180_000;
/** Only a site has the interface `site`, so no request can leave the lab while a device's network is being set up. */
const CURL = "curl --silent --show-error --fail --noproxy * --interface if!site --connect-timeout 1";
const REQUEST_TIMEOUT_S = 10;
const PAYMENT_TIMEOUT_S = 120;

interface RequestBody {
  readonly type: string;
  readonly text: string;
}

/** The client of one device. It runs from its creation to its disposal, also while the device is off. */
export class StackClient implements AsyncDisposable {
  readonly record: ClientRecord = new ClientRecord();
  readonly #device: LabDevice;
  readonly #running: Promise<void>;
  #isClosed = false;
  #lastError = "";

  /** A longer pause between rounds saves CPU time, and measures outages less exactly. */
  constructor(device: Device, pauseMs = 250) {
    assert(device instanceof LabDevice, "the client needs a device that is a container");
    this.#device = device;
    this.#running = this.#run(pauseMs);
  }

  /**
   * Waits until the stack serves the client steadily, and asserts that it has lost no acknowledged row.
   *
   * @param apiVersion The version of the API that must answer
   * @returns the length of each outage since the last call, in ms
   */
  async served(apiVersion: string): Promise<number[]> {
    const { record } = this;
    record.streak = 0;
    const isServed = async () => record.streak >= STEADY_ROUNDS && await this.ask("GET", "/api/version") === apiVersion;
    await waitUntil(`version ${apiVersion} of the API`, isServed, SERVED_TIMEOUT_MS, 500).catch((cause) => {
      throw new Error(`The client's last error was: ${this.#lastError}`, { cause });
    });
    assertEquals([...record.lost], [], "acknowledged rows are lost");
    return record.outagesMs.splice(0);
  }

  /** Makes a request that takes 50 seconds and then stores a row. Fails unless the stack acknowledges that row. */
  async pay(): Promise<void> {
    // The rows of the other requests are positive.
    const row = -Date.now();
    const answer = await this.ask("POST", `/api/sales/${row}`, undefined, PAYMENT_TIMEOUT_S);
    assertEquals(answer, "stored", `the payment: ${this.#lastError}`);
    this.record.acknowledged.push(row);
  }

  async #run(pauseMs: number): Promise<void> {
    // Counting from the time keeps the rows apart from those of an earlier client.
    for (let row = Date.now(); !this.#isClosed; row++) {
      const startMs = performance.now();
      const isStored = await this.ask("PUT", `/api/sales/${row}`) === "stored";
      const listing = isStored ? await this.ask("GET", "/api/sales") : undefined;
      const rows = listing?.split(" ").map(Number);
      this.record.add({ startMs, endMs: performance.now(), acknowledged: isStored ? row : undefined, rows });
      await pause(pauseMs);
    }
  }

  /** Returns the stack's answer, or undefined if the request fails. */
  async ask(
    method: string,
    path: string,
    body?: RequestBody,
    timeoutS = REQUEST_TIMEOUT_S,
  ): Promise<string | undefined> {
    const { address, isOn, onGateway: [program = "", ...args] } = this.#device;
    if (!isOn) return undefined;
    const url = `http://${address}:${STACK_PORT}${path}`;
    const data = body === undefined ? [] : ["--header", `content-type: ${body.type}`, "--data-raw", body.text];
    const request = [...CURL.split(" "), "--max-time", `${timeoutS}`, "--request", method, ...data, url];
    const { code, err, out } = await tryProgram(program, [...args, ...request]);
    if (code === 0) return out.trim();
    this.#lastError = err.trim();
    return undefined;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
    await this.#running;
  }
}
