/**
 * `synod restore <file> <directory>`: a new cluster begins with the state that a backup holds.
 */
import { restore } from '../../engine/backup/restore.ts';
import type { BackupProgress } from '../../engine/backup/take.ts';
import { type CommandHelp, commandHelp, HELP_FLAG, JSON_FLAG } from '../args/client-flags.ts';
import { EXIT_FAILED, EXIT_OK, EXIT_USAGE } from '../args/exit-codes.ts';
import { parseCall } from '../args/flags.ts';
import { sizeOf, withProgress } from '../output/progress.ts';

const HELP: CommandHelp = {
  usage: 'synod restore <file> <directory> [flags]',
  summary: 'Makes the directory of a new cluster out of a backup; - is the standard input.',
  details: [
    'The directory is new or empty. It starts as any node of any set of members; for several, restore the same backup at each of them.',
    'Revisions and fencing tokens go on above all that the old cluster gave out. Sessions of its clients are not restored.',
  ],
  examples: ['synod restore nightly.synod new-1'],
  flags: [JSON_FLAG, HELP_FLAG],
  exits: [EXIT_OK, EXIT_FAILED, EXIT_USAGE],
};

export async function runRestore(args: readonly string[]): Promise<number> {
  const { values, words } = parseCall(HELP.flags, args, ['file', 'directory']);
  if (values['help'] === true) {
    console.log(commandHelp(HELP));
    return EXIT_OK;
  }
  const [file = '', directory = ''] = words;
  const restored = await tellingShards((onProgress) => restore(file, directory, { onProgress }));
  const { shards, madeAt, machine, bytes } = restored;
  if (values['json'] === true) console.log(JSON.stringify(restored));
  else console.log(`${directory}: ${shards} shards as of ${madeAt}, ${sizeOf(bytes)}. ${startOf(directory, machine)}`);
  return EXIT_OK;
}

export async function tellingShards<Result>(
  work: (onProgress: (progress: BackupProgress) => void) => Promise<Result>,
): Promise<Result> {
  let at: BackupProgress = { done: 0, shards: 0, bytes: 0 };
  const told = work((progress) => {
    at = progress;
  });
  return await withProgress(() => `shard ${at.done} of ${at.shards}, ${sizeOf(at.bytes)} so far`, told);
}

/** `machine`: as the head of a backup names it. */
export function startOf(directory: string, machine: string): string {
  const flag = machine === 'kv' ? '' : ` --machine ${machine || '<its module>'}`;
  return `Start it with\n  synod node --id 1 --members 1@host:port --directory ${directory}${flag}`;
}
