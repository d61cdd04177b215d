/**
 * `synod accept <directory>`: a member whose directory is a copy, or new, counts without waiting for the others. An act on one directory, which an option in
 * a program could not be: it would say yes again at the next accident.
 */
import { type Accepted, acceptDirectory } from '../../storage/datadir/accept.ts';
import { timeOf } from '../../storage/datadir/stamp-file.ts';
import { exampleLines } from '../args/client-flags.ts';
import { EXIT_OK } from '../args/exit-codes.ts';
import { describeFlags, type FlagSetting, parseCall } from '../args/flags.ts';

const FLAGS: readonly FlagSetting[] = [
  { name: 'json', default: false, allowed: '', doc: 'one line of JSON' },
  { name: 'help', default: false, allowed: '', doc: 'this text' },
];

const ABOUT = [
  'synod accept <directory>',
  '',
  'Lets a member vote whose directory is a copy or new, without the members that it waits for. What was acknowledged without it may be lost.',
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
  if (!wasInDoubt) return `${home} is not in doubt: nothing was changed.`;
  if (needsAll)
    return `${home} votes once every member is there, and learns from the one that knows more. Where a member is gone for good, run this command again.`;
  return `${home} last worked at ${timeOf({ madeMs })}. It votes from its next start on; what was acknowledged later without it may be lost. Start the members that are left first: once it has met a majority, an absent member that may know more is refused.`;
}
