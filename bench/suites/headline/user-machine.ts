/** The state machine of the headline cases and its commands: those of `--machine` and `--command`, or else a ledger. */
import { FlagError } from '../../../src/cli/args/flags.ts';
import { definitionOf } from '../../../src/machine/load.ts';
import type { Settings } from '../../harness/flags.ts';

const TRANSFER = '{"from":"cash","to":"account-$n","amount":1}';

/** Returns the `machine` option. `entry` is the URL of the Synod build that will run it. */
export function machineOf({ machine }: Settings, entry: string): string {
  if (machine !== 'kv') return machine;
  const source = `import { defineMachine } from ${JSON.stringify(entry)};
    export default defineMachine({
      init: () => new Map(),
      apply(accounts, { from, to, amount }) {
        const balance = accounts.get(from) ?? 0;
        if (amount <= 0 || (from !== 'cash' && balance < amount)) return { ok: false, balance };
        accounts.set(from, balance - amount).set(to, (accounts.get(to) ?? 0) + amount);
        return { ok: true, balance: balance - amount };
      },
      query: (accounts, name) => accounts.get(name) ?? 0,
    });`;
  return `data:text/javascript,${encodeURIComponent(source)}`;
}

/**
 * Returns a function that makes command number `n`: a value for a machine of `defineMachine`, and otherwise the text's
 * bytes. Throws if the machine cannot be loaded or the command is not what it takes.
 */
export async function commandsOf({ machine, command = TRANSFER }: Settings): Promise<(n: number) => unknown> {
  const textAt = (n: number): string => command.replaceAll('$n', String(n));
  if (machine !== 'kv' && (await definitionOf(machine)) === undefined) return (n) => Buffer.from(textAt(n));
  try {
    JSON.parse(textAt(0));
  } catch {
    throw new FlagError('--command', `expected JSON, such as '${TRANSFER}', got '${command}'`);
  }
  return (n) => JSON.parse(textAt(n));
}

/** Returns the error for a machine that failed on the first command, after which a measurement would mean nothing. */
export function firstCommandError({ command = TRANSFER }: Settings, error: unknown): FlagError {
  const reason = (error as Error).message.split('\n', 1)[0];
  return new FlagError('--command', `pass a command that the machine accepts; '${command}' failed with: ${reason}`);
}
