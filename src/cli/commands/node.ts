/**
 * `synod node`: runs one node until it is told to stop, and closes it in order.
 *
 *   flags, environment, file ─▶ openNode ─▶ one line ─▶ a signal to stop ─▶ close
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
  // A node that waits for the members has nothing to close yet.
  const mayWait = config.join || (config.lostReplicas === 'rejoin' && !config.bootstrap);
  const isOver = mayWait && (await Promise.race([opening.then(() => false), stop.then(() => true)]));
  if (isOver) process.exit((await stop) === 'SIGTERM' ? EXIT_OK : EXIT_INTERRUPTED);
  const node = await opening;
  console.log(isJson ? JSON.stringify(openedJson(node)) : openedLine(node));
  const signal = await stop;
  await node.close();
  return signal === 'SIGTERM' ? EXIT_OK : EXIT_INTERRUPTED;
}

/** SIGHUP and SIGBREAK: the terminal or window was closed, which is all that Windows tells. */
const STOP_SIGNALS: readonly NodeJS.Signals[] = ['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGBREAK'];

/** The first signal to stop; a second one ends the process at once. */
function stopSignal(): Promise<NodeJS.Signals> {
  return new Promise((resolve) => {
    let isStopping = false;
    const onSignal = (signal: NodeJS.Signals): void => {
      // A terminal that closes may say so more than once.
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

/** Diagnostics to the error stream, a line each. */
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
    'Runs one node of a cluster until SIGTERM, SIGINT or the end of its terminal, then closes it in order; a second signal ends it at once.',
    'Precedence: flags, then environment, then file, then default. --bootstrap belongs to the one start',
    'that makes a new cluster, at every member.',
    '',
    ...exampleLines([
      'synod node --id 1 --members 1@127.0.0.1:7101 --directory data --client-listen 7200 --bootstrap',
      'synod node --config synod.yaml --id 2 --directory node-2 --client-listen 7202',
    ]),
    '',
    '  --config <file>  (SYNOD_CONFIG)\n      YAML or JSON',
    ...NODE_SETTINGS.filter(({ parse }) => parse !== undefined).map(settingHelp),
    '  --json\n      the line at the start, and diagnostics, as JSON',
    '',
    'Exit codes: 0 closed after SIGTERM, 130 after another signal, 1 failed, 2 wrong configuration, 3 may succeed later.',
  ].join('\n');
}
