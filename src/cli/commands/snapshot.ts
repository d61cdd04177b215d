/**
 * `synod snapshot take`, `inspect` and `verify`. The first sends a request to a running node. The other two only read
 * the snapshot directories of a cluster, node or replica, which may be in use.
 */

import { crc32c } from '../../base/crc32c.ts';
import { formatBytes } from '../../base/format-bytes.ts';
import { GROUPS_MAX } from '../../base/limits.ts';
import { plural } from '../../base/plural.ts';
import { inspectSnapshots, type SnapshotInspection, verifySnapshots } from '../../storage/snapshot/inspect.ts';
import { CLIENT_FLAGS, clientOf, JSON_FLAG } from '../args/client-flags.ts';
import type { Command, CommandTable } from '../args/dispatch.ts';
import { EXIT_FAILED, EXIT_NO, EXIT_OK, EXIT_USAGE, REQUEST_EXITS } from '../args/exit-codes.ts';
import { type Call, parseIndex } from '../args/flags.ts';
import { Progress } from '../output/progress.ts';

const TAKE: Command = {
  words: '[shard]',
  summary: 'Asks a node to take a snapshot of one shard, or of all. Check synod status --json for the result.',
  examples: ['synod snapshot take', 'synod snapshot take 3'],
  flags: CLIENT_FLAGS,
  exits: REQUEST_EXITS,
  run: runSnapshotTake,
};

async function runSnapshotTake({ values, words }: Call): Promise<number> {
  const shard = words[0] === undefined ? undefined : parseIndex('<shard>', words[0], GROUPS_MAX - 1);
  const answer = Buffer.from(await (await clientOf(values)).post('/snapshot', { shard }, new Uint8Array(0))).toString();
  const { shards } = JSON.parse(answer) as { shards: number[] };
  console.log(
    values['json'] === true ? JSON.stringify({ shards }) : `requested a snapshot of shards ${shards.join(', ')}`,
  );
  return EXIT_OK;
}

/** The subcommands of `synod snapshot`. */
export const SNAPSHOT: CommandTable = {
  inspect: {
    summary: 'list the snapshots in a directory',
    load: async () => INSPECT,
  },
  verify: {
    summary: 'verify the checksums of the snapshots in a directory',
    load: async () => VERIFY,
  },
  take: {
    summary: 'ask a running node to take a snapshot',
    load: async () => TAKE,
  },
};

const EXITS = [EXIT_OK, EXIT_FAILED, EXIT_USAGE, EXIT_NO];
const FLAGS = [JSON_FLAG];
const DETAILS = [
  "- Pass the directory of a cluster, a node, a replica, or a replica's snapshots. The command changes nothing.",
  '- A replica with a damaged snapshot starts from the previous one, or fetches a snapshot from another replica.',
];

const INSPECT: Command = {
  words: '<directory>',
  summary: 'Lists the snapshots in a directory, each with its shard, log position (slot), size and age.',
  details: [
    '- Each snapshot is marked as published (finished), not finished, or damaged.',
    '- Only the start of each file is checked. To find damage in the rest, run synod snapshot verify.',
    ...DETAILS,
  ],
  examples: ['synod snapshot inspect node-1'],
  flags: FLAGS,
  exits: EXITS,
  run: runSnapshotInspect,
};
const VERIFY: Command = {
  words: '<directory>',
  summary: 'Checks for damage by reading every finished snapshot in full and verifying its checksums.',
  details: DETAILS,
  examples: ['synod snapshot verify node-1'],
  flags: FLAGS,
  exits: EXITS,
  run: runSnapshotVerify,
};

const SECOND_MS = 1000;
const MINUTE_MS = 60 * SECOND_MS;
const HOUR_MS = 60 * MINUTE_MS;

async function runSnapshotInspect(call: Call): Promise<number> {
  return report(call, (directory) => inspectSnapshots(directory, Date.now()));
}

async function runSnapshotVerify(call: Call): Promise<number> {
  const progress = new Progress();
  let read = 0;
  const checksum: typeof crc32c = (bytes, offset, length, seed) => {
    read += length;
    progress.update(() => `${formatBytes(read)} read`);
    return crc32c(bytes, offset, length, seed);
  };
  try {
    return report(call, (directory) => verifySnapshots(directory, Date.now(), checksum));
  } finally {
    progress.end();
  }
}

function report({ values, words }: Call, read: (directory: string) => SnapshotInspection[]): number {
  const directory = words[0] as string;
  const snapshots = read(directory);
  const ok = snapshots.every(({ problem }) => problem === null);
  if (values['json'] === true) console.log(JSON.stringify({ ok, snapshots }));
  else if (snapshots.length === 0) console.log(`no snapshots in ${directory}`);
  else for (const snapshot of snapshots) console.log(lineOf(snapshot));
  return ok ? EXIT_OK : EXIT_NO;
}

function lineOf({ path, shard, watermark, bytes, state, ageMs, chunks, problem }: SnapshotInspection): string {
  const found = problem === null ? describeState(state, chunks) : `DAMAGED: ${problem}`;
  const size = formatBytes(bytes).padStart(10);
  return `shard ${shard}  slot ${String(watermark).padStart(12)}  ${size}  ${ageOf(ageMs).padStart(8)}  ${found}  ${path}`;
}

function describeState(state: SnapshotInspection['state'], chunks: number): string {
  if (state === 'setAside') return 'set aside as damaged';
  if (state === 'unfinished') return 'not finished';
  return chunks < 0 ? 'published' : `healthy, ${plural(chunks, 'chunk')}`;
}

function ageOf(ms: number): string {
  if (ms < 2 * MINUTE_MS) return `${Math.round(ms / SECOND_MS)} s`;
  if (ms < 2 * HOUR_MS) return `${Math.round(ms / MINUTE_MS)} min`;
  return `${Math.round(ms / HOUR_MS)} h`;
}
