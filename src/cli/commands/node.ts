/**
 * `synod node` runs one node until it receives a stop signal, and then shuts it down cleanly.
 *
 *   flags, environment, file ─▶ openNode ─▶ print addresses ─▶ stop signal ─▶ close
 */

import { loadNodeConfig } from '../../config/load.ts';
import { settingHelp } from '../../config/settings.ts';
import type { Logger } from '../../config/types.ts';
import { NODE_SETTINGS } from '../../config/validate.ts';
import type { Node } from '../../engine/node.ts';
import { openNode } from '../../engine/open-node.ts';
import { exampleLines, HELP_FLAG, JSON_FLAG } from '../args/client-flags.ts';
import { CONFIG_FLAG, configFileOf, settingFlags, textsOf } from '../args/config-flags.ts';
import { EXIT_INTERRUPTED, EXIT_OK } from '../args/exit-codes.ts';
import { parseFlags } from '../args/flags.ts';

const FLAGS = [CONFIG_FLAG, ...settingFlags(NODE_SETTINGS), JSON_FLAG, HELP_FLAG];

export async function runNode(args: readonly string[]): Promise<number> {
  const values = parseFlags(FLAGS, args);
  if (values['help'] === true) {
    console.log(help());
    return EXIT_OK;
  }
  const isJson = values['json'] === true;
  const stop = stopSignal();
  const { config } = await loadNodeConfig({
    flags: textsOf(NODE_SETTINGS, values),
    environment: process.env,
    file: configFileOf(values, process.env),
  });
  const opening = openNode({ ...config, logger: stderrLogger(isJson) });
  // `openNode` does not resolve while the node waits to join or rejoin a cluster. There is no node to close yet, so a
  // stop signal during that wait exits the process directly.
  const mayWait = config.join || (config.lostReplicas === 'rejoin' && !config.bootstrap);
  const wasStopped = mayWait && (await Promise.race([opening.then(() => false), stop.then(() => true)]));
  if (wasStopped) process.exit((await stop) === 'SIGTERM' ? EXIT_OK : EXIT_INTERRUPTED);
  const node = await opening;
  console.log(isJson ? JSON.stringify(openedJson(node)) : openedLine(node));
  const signal = await stop;
  await node.close();
  return signal === 'SIGTERM' ? EXIT_OK : EXIT_INTERRUPTED;
}

/**
 * The signals that stop the node. SIGHUP and SIGBREAK are included because, on Windows, they are the only notice that
 * the console is closing.
 */
const STOP_SIGNALS: readonly NodeJS.Signals[] = ['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGBREAK'];

/** Resolves with the first stop signal. A second signal exits the process immediately. */
function stopSignal(): Promise<NodeJS.Signals> {
  return new Promise((resolve) => {
    let isStopping = false;
    const onSignal = (signal: NodeJS.Signals): void => {
      // A closing terminal may send SIGHUP more than once, so a repeated SIGHUP does not force an immediate exit.
      if (isStopping && signal === 'SIGHUP') return;
      if (isStopping) process.exit(EXIT_INTERRUPTED);
      isStopping = true;
      resolve(signal);
    };
    for (const signal of STOP_SIGNALS) process.on(signal, onSignal);
  });
}

function openedJson(node: Node): object {
  const { id, listen, durability, workers } = node.status();
  const [worker] = workers;
  return {
    node: id,
    pid: process.pid,
    listen: listen ?? null,
    client: node.clientUrl ?? null,
    resp: node.respUrl ?? null,
    monitor: node.monitor?.url ?? null,
    durability,
    device: worker?.device ?? null,
    durable: worker?.durable ?? false,
  };
}

function openedLine(node: Node): string {
  const { listen, workers } = node.status();
  const [worker] = workers;
  const device = `${worker?.device ?? '?'}${worker?.durable === true ? '' : ', not durable'}`;
  const client = node.clientUrl === undefined ? 'no client endpoint' : `clients at ${node.clientUrl}`;
  const redis = node.respUrl === undefined ? '' : `, Redis clients at ${node.respUrl}`;
  const dashboard = node.monitor === undefined ? '' : `, dashboard at ${node.monitor.url}`;
  return `node ${node.id} is open: nodes at ${listen?.host}:${listen?.port}, ${client}${redis}${dashboard}, log device ${device}`;
}

/** Writes each log message to stderr as one line. */
function stderrLogger(isJson: boolean): Logger {
  const write =
    (level: string) =>
    (fields: object, message: string): void => {
      const known = Object.keys(fields).length === 0 ? '' : ` ${JSON.stringify(fields)}`;
      console.error(isJson ? JSON.stringify({ level, ...fields, message }) : `${level}: ${message}${known}`);
    };
  return { debug: () => {}, info: write('info'), warn: write('warning'), error: write('error') };
}

function help(): string {
  return [
    'synod node [--config file] [--bootstrap] [settings] [--json]',
    '',
    'Runs one node of a cluster. SIGTERM, SIGINT or SIGHUP shuts it down cleanly; a second signal exits at ' + 'once.',
    'Precedence, highest first: flags, environment, file, default.',
    'To create a new cluster, pass --bootstrap to every member at its first start.',
    '',
    ...exampleLines([
      'synod node --id 1 --members 1@127.0.0.1:7101 --directory data --client-listen 7200 --bootstrap',
      'synod node --config synod.yaml --id 2 --directory node-2 --client-listen 7202',
    ]),
    '',
    '  --config <file>  (SYNOD_CONFIG)\n      YAML or JSON',
    ...NODE_SETTINGS.filter(({ parse }) => parse !== undefined).map(settingHelp),
    '  --json\n      print the startup line and log messages as JSON',
    '',
    'Exit codes: 0 stopped by SIGTERM, 130 stopped by another signal, 1 failed, 2 invalid configuration, 3 ' +
      'retry later.',
  ].join('\n');
}
