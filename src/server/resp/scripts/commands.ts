/** The Redis commands that load and run scripts. */
import { type Client, type Command, command, int64, MANY, word } from '../command.ts';
import { array, integer, latin1, OK, reject } from '../replies.ts';
import { type Call, JOB_KEYS_MAX } from './protocol.ts';

/** Turns a first line such as `#!lua flags=no-writes` into a comment. */
const withoutShebang = (source: string): string => (source.startsWith('#!lua') ? `--${source}` : source);

const evaluate = (isDigest: boolean, isReadOnlyForm: boolean): Command =>
  command('read', 2, MANY, ([script, keyCount, ...rest], { scripts }): Call => {
    const count = Number(int64(keyCount));
    if (count > rest.length) reject("ERR Number of keys can't be greater than number of args");
    if (count < 0) reject("ERR Number of keys can't be negative");
    if (rest.length > 2 * JOB_KEYS_MAX) reject(`ERR a script takes at most ${2 * JOB_KEYS_MAX} keys and arguments`);
    const sha = isDigest ? word(script) : scripts.add(script);
    const source = scripts.get(sha) ?? reject('NOSCRIPT No matching script. Please use EVAL.');
    const isReadOnly = isReadOnlyForm || /^#!lua[^\n]*no-writes/.test(source);
    const [keys, args] = [rest.slice(0, count).map(latin1), rest.slice(count).map(latin1)];
    return { kind: 'script', source: withoutShebang(source), sha, isReadOnly, keys, args };
  });

function manage([action, ...args]: Buffer[], client: Client): string | Call {
  const name = word(action);
  if (name === 'load' && args.length === 1)
    return {
      kind: 'load',
      source: withoutShebang(latin1(args[0])),
      sha: client.scripts.add(args[0]),
      keys: [],
      args: [],
    };
  if (name === 'exists' && args.length > 0)
    return array(args.map((sha) => integer(Number(client.scripts.get(word(sha)) !== undefined))));
  if (name !== 'flush' || !/^(?:a?sync)?$/.test(args.map(word).join(' ')))
    reject(`ERR unknown subcommand or wrong number of arguments for '${name}'`);
  client.authorize('script flush', 'write');
  client.scripts.clear();
  return OK;
}

export const SCRIPT_COMMANDS: Record<string, Command> = {
  eval: evaluate(false, false),
  evalsha: evaluate(true, false),
  eval_ro: evaluate(false, true),
  evalsha_ro: evaluate(true, true),
  script: command('read', 1, MANY, manage),
};
