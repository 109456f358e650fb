/**
 * Measures work by the processor time that it uses, which a busy machine does not lengthen.
 *
 * @module
 */
import { cpuUsage } from "node:process";

export function processorMsOf(work: () => void): number {
  const before = cpuUsage();
  work();
  const { system, user } = cpuUsage(before);
  return (user + system) / 1_000;
}
