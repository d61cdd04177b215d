/**
 * `synod top` is a terminal version of the web dashboard. It polls a node once a second and applies the same health
 * checks.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { Monitor } from '../../server/monitor/monitor.ts';
import { CLIENT_FLAGS, clientOf } from '../args/client-flags.ts';
import type { Command } from '../args/dispatch.ts';
import { EXIT_FAILED, EXIT_OK, EXIT_RETRY, EXIT_USAGE } from '../args/exit-codes.ts';
import type { Call, FlagSetting } from '../args/flags.ts';
import { monitorOf, viewOf } from '../output/node-view.ts';
import { screenOf } from '../output/top-screen.ts';

const POLL_MS = 1000;
const WIDTH_DEFAULT = 100;
const HEIGHT_DEFAULT = 40;
const HOME = '\x1b[H\x1b[J';
const ALTERNATE_ON = '\x1b[?1049h\x1b[?25l';
const ALTERNATE_OFF = '\x1b[?25h\x1b[?1049l';

const OWN_FLAGS: readonly FlagSetting[] = [
  {
    name: 'once',
    default: false,
    allowed: '',
    doc: 'measure for a second, print one screen and exit; the default if the output is not a terminal',
  },
];

export const TOP: Command = {
  summary: "Shows a live view of a cluster's health, throughput, latency and leaders. Press q or Ctrl-C to quit.",
  examples: ['synod top --url http://10.0.0.1:7201,http://10.0.0.2:7201'],
  flags: [...OWN_FLAGS, ...CLIENT_FLAGS],
  exits: [EXIT_OK, EXIT_FAILED, EXIT_USAGE, EXIT_RETRY],
  run: runTop,
};

async function runTop({ values }: Call): Promise<number> {
  const client = clientOf(values);
  let view = await viewOf(client);
  const monitor = monitorOf(() => view);
  const refresh = async (): Promise<void> => {
    view = await viewOf(client);
  };
  if (values['json'] !== true && values['once'] !== true && process.stdout.isTTY) {
    monitor.look(Date.now());
    await live(monitor, refresh);
    return EXIT_OK;
  }
  // A rate needs two samples. They have the node's times, because it may answer with one that it took earlier.
  monitor.look(view.overview.at);
  await delay(POLL_MS);
  await refresh();
  const overview = monitor.look(view.overview.at);
  // An overview has no counters of the logs, so their rates are the node's own.
  const nodes = overview.nodes.map((node, index) => ({ ...node, logRate: view.overview.nodes[index].logRate }));
  console.log(values['json'] === true ? JSON.stringify({ ...overview, nodes }) : screen(monitor));
  return EXIT_OK;
}

/** Redraws until the user quits. If the node does not answer, the error is shown and polling continues. */
async function live(monitor: Monitor, refresh: () => Promise<void>): Promise<void> {
  const end = new AbortController();
  process.once('SIGINT', () => end.abort());
  process.once('SIGTERM', () => end.abort());
  const stopReading = onQuitKey(() => end.abort());
  process.stdout.write(ALTERNATE_ON);
  let notice = '';
  try {
    while (!end.signal.aborted) {
      process.stdout.write(HOME + screen(monitor) + notice);
      await delay(POLL_MS, undefined, { signal: end.signal }).catch(() => undefined);
      if (end.signal.aborted) break;
      const failure = await refresh().then(
        () => undefined,
        (error: unknown) => error,
      );
      if (failure === undefined) monitor.look(Date.now());
      notice = failure === undefined ? '' : `\nupdate failed: ${String((failure as Error).message)}`;
    }
  } finally {
    stopReading();
    process.stdout.write(ALTERNATE_OFF);
  }
}

function screen(monitor: Monitor): string {
  const { columns = WIDTH_DEFAULT, rows = HEIGHT_DEFAULT, isTTY } = process.stdout;
  if (monitor.overview === undefined) return '';
  return screenOf(monitor.overview, monitor.past, { width: columns, height: rows - 1, hasColour: isTTY === true });
}

/** Calls `quit` on q or Ctrl-C, which raises no signal in raw mode. Returns a function that restores the terminal. */
function onQuitKey(quit: () => void): () => void {
  const { stdin } = process;
  if (!stdin.isTTY) return () => {};
  stdin.setRawMode(true).on('data', (keys: Buffer) => {
    if (!['q', 'Q', '\x03'].some((key) => keys.includes(key))) return;
    // A refresh may still be waiting for a node. Leaving raw mode now lets another Ctrl-C interrupt it.
    stdin.setRawMode(false);
    quit();
  });
  return () => stdin.setRawMode(false).pause();
}
