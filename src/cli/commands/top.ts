/**
 * `synod top` is a terminal version of the web dashboard. It polls a node once a second and shows its overview.
 */

import { setTimeout as delay } from 'node:timers/promises';
import type { Overview, PastOverview } from '../../api/status/overview.ts';
import { TOP_KEYS_DEFAULT } from '../../api/top-keys.ts';
import { OWNERS_MAX } from '../../base/limits.ts';
import { printableJson } from '../../base/printable.ts';
import { remoteTopKeys } from '../../client/top-keys.ts';
import { addToHistory, emptyHistory } from '../../server/monitor/history.ts';
import { CLIENT_FLAGS, clientOf } from '../args/client-flags.ts';
import type { Command } from '../args/dispatch.ts';
import { EXIT_FAILED, EXIT_OK, EXIT_RETRY, EXIT_USAGE } from '../args/exit-codes.ts';
import { type Call, FlagError, type FlagSetting, integerIn } from '../args/flags.ts';
import { keyTables } from '../output/key-tables.ts';
import { jsonOf } from '../output/node-view.ts';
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
  {
    name: 'keys',
    default: false,
    allowed: '',
    doc: 'list the busiest and the largest keys or partitions, and exit; only the reads at the nodes of --url count',
  },
  {
    name: 'limit',
    default: undefined,
    ...integerIn(1, OWNERS_MAX),
    doc: `with --keys: the length of each list, by default ${TOP_KEYS_DEFAULT}`,
  },
];

export const TOP: Command = {
  summary: "Shows a live view of a cluster's health, throughput, latency and leaders. Press q or Ctrl-C to quit.",
  examples: ['synod top --url http://10.0.0.1:7201,http://10.0.0.2:7201', 'synod top --keys'],
  flags: [...OWN_FLAGS, ...CLIENT_FLAGS],
  exits: [EXIT_OK, EXIT_FAILED, EXIT_USAGE, EXIT_RETRY],
  run: runTop,
};

async function runTop({ values }: Call): Promise<number> {
  const limit = values['limit'] as number | undefined;
  if (limit !== undefined && values['keys'] !== true) throw new FlagError('--limit', 'needs --keys');
  const client = await clientOf(values);
  if (values['keys'] === true) {
    const lists = await remoteTopKeys(client, { limit: limit ?? TOP_KEYS_DEFAULT }, true);
    console.log(values['json'] === true ? printableJson(lists) : keyTables(lists));
    return EXIT_OK;
  }
  const past = emptyHistory();
  const refresh = async (): Promise<Overview> => {
    const overview = await jsonOf<Overview>(client, '/overview');
    addToHistory(past, overview);
    return overview;
  };
  let now = await refresh();
  if (values['json'] !== true && values['once'] !== true && process.stdout.isTTY) {
    await live(now, past, refresh);
    return EXIT_OK;
  }
  // A node starts to measure when it is first asked. The third poll is for a node whose timer is late.
  for (let polls = 1; polls === 1 || (polls === 2 && now.scope !== 'the cluster'); polls++) {
    await delay(POLL_MS);
    now = await refresh();
  }
  console.log(values['json'] === true ? printableJson(now) : screen(now, past));
  return EXIT_OK;
}

/** Redraws until the user quits. If the node does not answer, the error is shown and polling continues. */
async function live(first: Overview, past: PastOverview, refresh: () => Promise<Overview>): Promise<void> {
  const end = new AbortController();
  process.once('SIGINT', () => end.abort());
  process.once('SIGTERM', () => end.abort());
  const stopReading = onQuitKey(() => end.abort());
  process.stdout.write(ALTERNATE_ON);
  let [now, notice] = [first, ''];
  try {
    while (!end.signal.aborted) {
      process.stdout.write(HOME + screen(now, past) + notice);
      await delay(POLL_MS, undefined, { signal: end.signal }).catch(() => undefined);
      if (end.signal.aborted) break;
      try {
        [now, notice] = [await refresh(), ''];
      } catch (error) {
        notice = `\nupdate failed: ${(error as Error).message}`;
      }
    }
  } finally {
    stopReading();
    process.stdout.write(ALTERNATE_OFF);
  }
}

function screen(now: Overview, past: PastOverview): string {
  const { columns = WIDTH_DEFAULT, rows = HEIGHT_DEFAULT, isTTY } = process.stdout;
  return screenOf(now, past, { width: columns, height: rows - 1, hasColour: isTTY === true });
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
