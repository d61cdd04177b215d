/**
 * `synod accept <directory>` lets a member whose data directory is new or a restored copy vote without waiting for the
 * other members. It is a one-time command rather than a setting, because a setting would also approve every later
 * accidental rollback.
 */
import { type Accepted, acceptDirectory } from '../../storage/datadir/accept.ts';
import { timeOf } from '../../storage/datadir/stamp-file.ts';
import { exampleLines } from '../args/client-flags.ts';
import { EXIT_OK } from '../args/exit-codes.ts';
import { describeFlags, type FlagSetting, parseCall } from '../args/flags.ts';

const FLAGS: readonly FlagSetting[] = [
  { name: 'json', default: false, allowed: '', doc: 'print one line of JSON' },
  { name: 'help', default: false, allowed: '', doc: 'show this help' },
];

const ABOUT = [
  'synod accept <directory>',
  '',
  'Lets a member with a copied or new directory vote without waiting for absent peers. Writes that were ' +
    'acknowledged without it may be lost.',
];

export async function runAccept(args: readonly string[]): Promise<number> {
  const { values, words } = parseCall(FLAGS, args, ['directory']);
  if (values['help'] === true) {
    console.log([...ABOUT, '', ...exampleLines(['synod accept node-3']), '', describeFlags(FLAGS)].join('\n'));
    return EXIT_OK;
  }
  const accepted = acceptDirectory(words[0] as string);
  if (values['json'] === true) console.log(JSON.stringify({ ok: true, accepted }));
  else for (const one of accepted) console.log(describe(one));
  return EXIT_OK;
}

function describe({ home, wasInDoubt, needsAll, madeMs }: Accepted): string {
  if (!wasInDoubt) return `${home} is already verified. Nothing was changed.`;
  if (needsAll)
    return (
      `${home} will vote once every member is up, after catching up from the member with newer data. If a member ` +
      'is permanently gone, run this command again.'
    );
  return (
    `${home} was last written at ${timeOf({ madeMs })}. It will vote from its next start, and writes that were ` +
    'acknowledged after this copy was made may be lost. If a member has seen a later state of it, the node says so ' +
    'instead, and this command must be repeated. Start the remaining members first: once this node has reached a majority, ' +
    'absent members are excluded even if they have newer data.'
  );
}
