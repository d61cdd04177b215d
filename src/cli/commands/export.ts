/** `synod export <file>` prints the values of a backup as lines of JSON. */
import { isPartitionName } from '../../api/partitions.ts';
import { exportValues, type Unexported } from '../../backup/export.ts';
import { describeMoment } from '../../backup/format.ts';
import { BackupReader } from '../../backup/reader.ts';
import { plural } from '../../base/plural.ts';
import { printable } from '../../base/printable.ts';
import { JSON_FLAG } from '../args/client-flags.ts';
import type { Command } from '../args/dispatch.ts';
import { EXIT_FAILED, EXIT_NO, EXIT_OK, EXIT_USAGE } from '../args/exit-codes.ts';
import { anyText, type Call, FlagError } from '../args/flags.ts';
import { exportLineOf } from '../output/export-line.ts';
import { printAll } from '../output/lines.ts';

export const EXPORT: Command = {
  words: '<file>',
  summary: 'Prints the values of a backup as lines of JSON. If the file is -, reads the standard input.',
  details: [
    '- A line is {"key":…,"value":…}, with both as text. Bytes that are not UTF-8 go into keyBase64 or valueBase64 instead.',
    "- A machine's value also has partition, routingKey and name, and decoded under the codecs json and structured. Except under json, its bytes are always in valueBase64.",
    "- It runs no machine, so the values are those of the backup's moment, which it prints to the standard error.",
    '- The values of a store-backed machine are included. Recipes, Redis databases, timers and a plain state are not.',
  ],
  examples: ['synod export nightly.synod > all.jsonl', 'synod export nightly.synod --partition acme'],
  flags: [
    { name: 'partition', default: undefined, ...anyText('a name'), doc: 'print only the values of this partition' },
    { name: 'prefix', default: undefined, ...anyText('a text'), doc: 'print only the keys that begin with this' },
    { ...JSON_FLAG, doc: 'print an error as JSON too' },
  ],
  exits: [EXIT_OK, EXIT_FAILED, EXIT_USAGE, EXIT_NO],
  run: runExport,
};

async function runExport({ values, words }: Call): Promise<number> {
  const { partition, prefix: given } = values as { partition?: string; prefix?: string };
  const prefix = prefixOf(partition, given);
  const reader = new BackupReader(words[0] ?? '');
  const rest: Unexported = { recipeKeys: 0, hasMachineState: false };
  let [count, undecoded] = [0, 0];
  try {
    const isWhole = await printAll(exportValues(reader, Buffer.from(prefix), rest), (exported) => {
      count += 1;
      return exportLineOf(exported, () => undecoded++);
    });
    // main.ts tells a full disk from a reader that has seen enough.
    if (!isWhole) return EXIT_OK;
  } finally {
    reader.close();
  }
  console.error(`${plural(count, 'value')} from ${describeMoment(reader.head)}.`);
  if (rest.hasMachineState) console.error("warning: The machine's own state is not in the store, and is left out.");
  if (rest.recipeKeys > 0 && prefix === '')
    console.error(`warning: The export leaves out ${plural(rest.recipeKeys, 'key')} of recipes and Redis databases.`);
  if (undecoded > 0)
    console.error(
      `warning: The machine's codec cannot read ${plural(undecoded, 'value')}. Look for lines without "decoded".`,
    );
  if (count > 0 || partition === undefined) return EXIT_OK;
  console.error(
    `synod: the backup has no values of the partition ${printable(partition)}. Check its spelling and its encoding.`,
  );
  return EXIT_NO;
}

function prefixOf(partition: string | undefined, prefix: string | undefined): string {
  if (partition === undefined) return prefix ?? '';
  if (prefix !== undefined)
    throw new FlagError(
      '--prefix',
      "cannot be combined with --partition. Begin it with the partition's name in braces",
    );
  if (isPartitionName(partition)) return `{${partition}}`;
  throw new FlagError('--partition', "expected a partition's name without braces, as in acme");
}
