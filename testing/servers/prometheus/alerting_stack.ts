/**
 * Real Prometheus and Alertmanager with the shipped configuration. Only addresses, receivers and intervals differ.
 *
 * @module
 */
import { parse } from "yaml";
import { startChild } from "../../child_process.ts";
import { missingProgram } from "../../find_program.ts";
import { freePort } from "../../free_port.ts";
import { tempFolder } from "../../temp_files.ts";
import { waitUntil } from "../../wait_until.ts";
import { DEPLOY } from "./promtool.ts";

/** Why the servers cannot run here, or null. They have the names of Debian's packages. */
export const ALERTING_STACK_MISSING = missingProgram("prometheus", "prometheus-alertmanager");

/** What Alertmanager posts to a webhook. */
export interface Notification {
  readonly receiver: string;
  readonly alerts: readonly { readonly annotations: { readonly summary: string } }[];
}

export interface AlertingStack extends AsyncDisposable {
  /** Waits for the oldest notification that no earlier call has returned. */
  nextNotification(): Promise<Notification>;
}

/** Starts both servers on loopback, and lets Prometheus scrape the operator at `metricsPort`. */
export async function startAlertingStack(metricsPort: number): Promise<AlertingStack> {
  await using stack = new AsyncDisposableStack();
  const { dir } = stack.use(await tempFolder());
  const notifications: Notification[] = [];
  const webhook = stack.use(Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, async (request) => {
    notifications.push(await request.json());
    return new Response();
  }));
  const start = async (program: string, config: object, flags: readonly string[]) => {
    const path = `${dir}/${program}.yaml`;
    await Deno.writeTextFile(path, JSON.stringify(config));
    const command = [program, `--config.file=${path}`, ...flags];
    return stack.use(startChild({ command, logFile: `${dir}/${program}.log` }));
  };
  const alertmanager = `127.0.0.1:${freePort()}`;
  const servers = [
    await start("prometheus-alertmanager", await alertmanagerConfig(webhook.addr.port), [
      `--web.listen-address=${alertmanager}`,
      `--storage.path=${dir}/alerts`,
      "--cluster.listen-address=",
    ]),
    await start("prometheus", await prometheusConfig(metricsPort, alertmanager), [
      "--web.listen-address=127.0.0.1:0",
      `--storage.tsdb.path=${dir}/series`,
      "--rules.alert.resend-delay=5s",
    ]),
  ];
  const running = stack.move();
  return {
    nextNotification: () =>
      waitUntil("a notification", async () => {
        for (const server of servers) await server.requireRunning();
        return notifications.shift();
      }),
    [Symbol.asyncDispose]: () => running.disposeAsync(),
  };
}

async function alertmanagerConfig(webhookPort: number): Promise<object> {
  const config = parse(await Deno.readTextFile(`${DEPLOY}alertmanager.yaml`));
  const webhooks = [{ url: `http://127.0.0.1:${webhookPort}/` }];
  config.receivers = config.receivers.map(({ name }: { name: string }) => ({ name, webhook_configs: webhooks }));
  config.route = { ...config.route, group_wait: "1s", group_interval: "1s" };
  return config;
}

async function prometheusConfig(metricsPort: number, alertmanager: string): Promise<object> {
  const config = parse(await Deno.readTextFile(`${DEPLOY}prometheus.yaml`));
  config.global = { scrape_interval: "1s", evaluation_interval: "1s" };
  config.rule_files = [`${DEPLOY}rules.yaml`];
  config.alerting.alertmanagers[0].static_configs = [{ targets: [alertmanager] }];
  config.scrape_configs[0].static_configs = [{ targets: [`127.0.0.1:${metricsPort}`] }];
  return config;
}
