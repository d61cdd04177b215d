/** `synod restore <file> <directory>` creates the data directory of a new cluster from a backup. */

import { Console } from 'node:console';
import { describeMoment } from '../../backup/format.ts';
import { MIN_REVISION_MAX, restore } from '../../backup/restore.ts';
import type { BackupProgress } from '../../backup/take.ts';
import { formatBytes } from '../../base/format-bytes.ts';
import { GROUPS_MAX } from '../../base/limits.ts';
import { plural } from '../../base/plural.ts';
import { describeMessageLosses } from '../../capture/message-channels.ts';
import { loadConfig } from '../../config/load.ts';
import { JSON_FLAG } from '../args/client-flags.ts';
import type { Command } from '../args/dispatch.ts';
import { EXIT_FAILED, EXIT_OK, EXIT_USAGE } from '../args/exit-codes.ts';
import { anyText, type Call, type FlagSetting, integerIn } from '../args/flags.ts';
import { withProgress } from '../output/progress.ts';
import { withOutput } from '../output/reserved-output.ts';

const FLAGS: readonly FlagSetting[] = [
  {
    name: 'shards',
    default: undefined,
    ...integerIn(1, GROUPS_MAX),
    doc: "shard count of the new cluster; the default is the backup's",
  },
  {
    name: 'machine',
    default: undefined,
    ...anyText('the path of a module'),
    doc: 'with --shards: the plain-state or raw machine that wrote the backup',
  },
  {
    name: 'machineOptions',
    default: undefined,
    ...anyText('a JSON object'),
    doc: 'the machineOptions of that machine',
  },
  {
    name: 'minRevision',
    default: undefined,
    ...integerIn(0, MIN_REVISION_MAX),
    doc: "a number above every revision of the old cluster; needed only if this host's clock is behind",
  },
  JSON_FLAG,
];

export const RESTORE: Command = {
  words: '<file> <directory>',
  summary: 'Creates the data directory of a new cluster from a backup. If the file is -, reads the standard input.',
  details: [
    '- The directory must be new or empty. Afterwards, a node with any id can start on it.',
    '- For a cluster of several nodes, restore the same backup with the same flags at each node.',
    "- The numbers of the store's changes (revisions) and of lock holders (fencing tokens) must never repeat.",
    "- Both therefore jump ahead to the current time in microseconds, so the host's clock must be correct.",
    '- If your program uses sessions (numbered streams of commands), it must open them again.',
  ],
  examples: ['synod restore nightly.synod new-1', 'synod restore nightly.synod new-1 --shards 8'],
  flags: FLAGS,
  exits: [EXIT_OK, EXIT_FAILED, EXIT_USAGE],
  run: runRestore,
};

const SEVERAL_NODES = 'For a cluster of several nodes, give each its own --id, and list them all in --members.';

async function runRestore({ values, words }: Call, args: readonly string[]): Promise<number> {
  const [file = '', directory = ''] = words;
  const asked = values as { shards?: number; machine?: string; machineOptions?: string; minRevision?: number };
  const flags = { machineOptions: asked.machineOptions };
  const { machineOptions } = (await loadConfig({ options: { durability: 'memory' }, flags })).config;
  const options = { shards: asked.shards, machine: asked.machine, machineOptions, minRevision: asked.minRevision };
  const isJson = values['json'] === true;
  return await withOutput(isJson && asked.machine !== undefined, args, async (output) => {
    const restored = await withShardProgress((onProgress) => restore(file, directory, { ...options, onProgress }));
    const { shards, bytes, warning, messageLosses } = restored;
    if (warning !== undefined) console.error(`warning: ${warning}`);
    if (messageLosses !== undefined) console.error(`warning: ${describeMessageLosses(messageLosses)}`);
    const start = startOf(directory, restored.machine || (asked.machine ?? ''));
    if (isJson) new Console(output).log(JSON.stringify(restored));
    else
      console.log(
        `${directory}: ${plural(shards, 'shard')} from ${describeMoment(restored)}, ${formatBytes(bytes)}. ${start}\n${SEVERAL_NODES}`,
      );
    return EXIT_OK;
  });
}

export async function withShardProgress<Result>(
  work: (onProgress: (progress: BackupProgress) => void) => Promise<Result>,
): Promise<Result> {
  let at: BackupProgress = { done: 0, shards: 0, bytes: 0 };
  const running = work((progress) => {
    at = progress;
  });
  return await withProgress(() => `shard ${at.done} of ${at.shards}, ${formatBytes(at.bytes)} so far`, running);
}

/**
 * Returns instructions for starting a node in `directory`. `machine` is the state machine's name or path, or '' if it
 * is user-defined and its path is unknown.
 */
export function startOf(directory: string, machine: string, id = 1): string {
  const flag = machine === 'kv' ? '' : ` --machine ${machine || '<its module>'}`;
  return `Start it with\n  synod node --id ${id} --members ${id}@host:port --directory ${directory}${flag}`;
}
