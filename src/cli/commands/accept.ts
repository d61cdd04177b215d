/**
 * `synod accept <directory>` lets a member whose data directory is new or a restored copy vote without waiting for the
 * other members. It is a one-time command rather than a setting, because a setting would also approve every later
 * accidental rollback.
 */
import { type Accepted, acceptDirectory } from '../../storage/datadir/accept.ts';
import { timeOf } from '../../storage/datadir/stamp-file.ts';
import { JSON_FLAG } from '../args/client-flags.ts';
import type { Command } from '../args/dispatch.ts';
import { EXIT_FAILED, EXIT_OK, EXIT_USAGE } from '../args/exit-codes.ts';
import { type Call, FlagError, type FlagSetting } from '../args/flags.ts';

const FLAGS: readonly FlagSetting[] = [
  {
    name: 'without',
    isList: true,
    default: undefined,
    allowed: 'node ids, such as 4,5, or none',
    doc: 'the members that will never return; required',
    parse: (text) => (/^(none|[1-9]\d{0,8}(,[1-9]\d{0,8})*)$/.test(text) ? text : undefined),
  },
  JSON_FLAG,
];

export const ACCEPT: Command = {
  words: '<directory>',
  summary: 'Tells a node to stop waiting for members that will never return.',
  details: [
    '- A node on a new or copied data directory waits to hear from all other voters, because they may hold newer writes.',
    '- Stop the waiting node, run this command on its directory, and start the node again.',
    '- The named members are excluded from the cluster permanently, and writes that only they hold are lost.',
    '- If every member still exists but too many were rolled back, pass --without none.',
  ],
  examples: ['synod accept node-1 --without 5'],
  flags: FLAGS,
  exits: [EXIT_OK, EXIT_FAILED, EXIT_USAGE],
  run: runAccept,
};

async function runAccept({ values, words }: Call): Promise<number> {
  const names = values['without'] as string | undefined;
  if (names === undefined)
    throw new FlagError('--without', 'missing; name the members that will never return, such as 4,5, or pass none');
  const without = names === 'none' ? [] : names.split(',').map(Number);
  const accepted = acceptDirectory(words[0] as string, { without });
  if (values['json'] === true) console.log(JSON.stringify({ ok: true, accepted }));
  else for (const one of accepted) console.log(describe(one, without));
  return EXIT_OK;
}

function describe({ home, wasInDoubt, madeMs }: Accepted, without: readonly number[]): string {
  if (!wasInDoubt) return `${home} is already verified or accepted. Nothing was changed.`;
  if (without.length === 0)
    return (
      `${home} will vote once every member is up, after catching up from the member with the newest data. If a ` +
      'member is permanently gone, run this command again with its id in --without.'
    );
  return (
    `${home} was last written at ${timeOf({ madeMs })}. It will vote from its next start, once it has caught up from ` +
    `the other members. It excludes node ${without.join(', ')}, so writes that no remaining member holds may be lost. ` +
    'Start the remaining members first.'
  );
}
