/**
 * `synod node` runs one node until it receives a stop signal, and then shuts it down cleanly.
 *
 *   flags, environment, file ─▶ openNode ─▶ print addresses ─▶ stop signal ─▶ close
 */

import { SynodError } from '../../base/errors.ts';
import { printableJson } from '../../base/printable.ts';
import { loadNodeConfig } from '../../config/load.ts';
import type { Logger, NodeConfig } from '../../config/types.ts';
import { NODE_SETTINGS } from '../../config/validate.ts';
import { servesOnWorker } from '../../coordinator/workers/thread-sharing.ts';
import { describeOpened, type OpenedNode } from '../../handles/node-task.ts';
import { directoryState } from '../../storage/datadir/directory-state.ts';
import { isResharding } from '../../storage/datadir/node-generation.ts';
import { readNodeFile } from '../../storage/datadir/stored-formats.ts';
import { JSON_FLAG } from '../args/client-flags.ts';
import { CONFIG_FLAG, configFileOf, settingFlags, textsOf } from '../args/config-flags.ts';
import type { Command } from '../args/dispatch.ts';
import { EXIT_FAILED, EXIT_INTERRUPTED, EXIT_OK, EXIT_RETRY, EXIT_USAGE } from '../args/exit-codes.ts';
import type { Call } from '../args/flags.ts';
import { withFlagNames } from '../output/flag-names.ts';
import { stopListener } from '../stop-signals.ts';
import { NodeThread } from './node-thread.ts';

export const NODE: Command = {
  summary:
    'Runs one node of a cluster. SIGTERM, SIGINT or SIGHUP shuts it down cleanly; a second signal exits at once.',
  details: [
    'Flags override environment variables, which override the configuration file.',
    'To create a new cluster, pass --bootstrap to every member at its first start.',
  ],
  examples: [
    'synod node --id 1 --members 1@127.0.0.1:7101 --directory data --client-listen 7200 --bootstrap',
    'synod node --config synod.yaml --id 2 --directory node-2 --client-listen 7202',
  ],
  flags: [
    CONFIG_FLAG,
    ...settingFlags(NODE_SETTINGS),
    { ...JSON_FLAG, doc: 'print the startup line and log messages as JSON' },
  ],
  exits: [
    [EXIT_OK, 'stopped by SIGTERM'],
    EXIT_FAILED,
    EXIT_USAGE,
    EXIT_RETRY,
    [EXIT_INTERRUPTED, 'stopped by another signal'],
  ],
  run: runNode,
};

async function runNode({ values }: Call): Promise<number> {
  const isJson = values['json'] === true;
  const logger = stderrLogger(isJson);
  const stop = stopSignal();
  void stop.then((signal) => logger.info({}, `stopping because of ${signal}`));
  const { config } = await loadNodeConfig({
    flags: textsOf(NODE_SETTINGS, values),
    environment: process.env,
    file: configFileOf(values, process.env),
  });
  const opening = open(config, logger).catch((error: unknown) => {
    if (error instanceof SynodError) error.message = withFlagNames(error.message);
    throw error;
  });
  // `openNode` does not resolve while the node waits to join or rejoin a cluster, or is being resharded. There is no
  // node to close yet, so a stop signal during that wait exits the process directly.
  const wasStopped = mayWait(config) && (await Promise.race([opening.then(() => false), stop.then(() => true)]));
  if (wasStopped) process.exit((await stop) === 'SIGTERM' ? EXIT_OK : EXIT_INTERRUPTED);
  const node = await opening;
  console.log(isJson ? JSON.stringify(node.opened) : openedLine(node.opened));
  const signal = await stop;
  await node.close();
  return signal === 'SIGTERM' ? EXIT_OK : EXIT_INTERRUPTED;
}

/** A wait can follow from the settings, or continue from an earlier start that had other settings. */
function mayWait({ join, lostReplicas, bootstrap, reshard, directory }: NodeConfig): boolean {
  if (join || (lostReplicas === 'rejoin' && !bootstrap) || reshard !== false) return true;
  if (directory === undefined) return false;
  const stored = readNodeFile(directory);
  return stored !== undefined && (directoryState(stored) === 'waiting' || isResharding(directory));
}

/**
 * The signals that stop the node. SIGHUP and SIGBREAK are included because, on Windows, they are the only notice that
 * the console is closing.
 */
const STOP_SIGNALS: readonly NodeJS.Signals[] = ['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGBREAK'];

/** Resolves with the first stop signal. A second signal exits the process immediately. */
function stopSignal(): Promise<NodeJS.Signals> {
  return new Promise((resolve) => {
    const onSignal = stopListener(resolve, () => process.exit(EXIT_INTERRUPTED));
    for (const signal of STOP_SIGNALS) process.on(signal, onSignal);
  });
}

/** Opens the node on a thread of its own if that thread can also run its worker, and otherwise on this thread. */
async function open(config: NodeConfig, logger: Logger): Promise<{ opened: OpenedNode; close(): Promise<void> }> {
  if (servesOnWorker(config)) {
    const thread = new NodeThread(config, logger);
    return { opened: await thread.open(), close: () => thread.close() };
  }
  const { openNode } = await import('../../open/open-node.ts');
  const node = await openNode({ ...config, logger });
  // The node has logged the cause.
  node.onFailure = () => process.exit(EXIT_FAILED);
  return { opened: describeOpened(node), close: () => node.close() };
}

function openedLine({ node, listen, client, resp, monitor, device, durable }: OpenedNode): string {
  const clients = client === null ? 'no client endpoint' : `clients at ${client}`;
  const redis = resp === null ? '' : `, Redis clients at ${resp}`;
  const dashboard = monitor === null ? '' : `, dashboard at ${monitor}`;
  const log = `${device ?? '?'}${durable ? '' : ', not durable'}`;
  return `node ${node} is open: nodes at ${listen?.host}:${listen?.port}, ${clients}${redis}${dashboard}, log device ${log}`;
}

/** Writes each log message to stderr as one line. */
function stderrLogger(isJson: boolean): Logger {
  const write =
    (level: string) =>
    (fields: object, text: string): void => {
      const message = withFlagNames(text);
      const known = Object.keys(fields).length === 0 ? '' : ` ${printableJson(fields)}`;
      console.error(isJson ? printableJson({ level, ...fields, message }) : `${level}: ${message}${known}`);
    };
  return { debug: () => {}, info: write('info'), warn: write('warning'), error: write('error') };
}
