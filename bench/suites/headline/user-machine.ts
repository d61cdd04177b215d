/** The state machine of the headline cases and its commands: those of `--machine` and `--command`, or else a ledger. */
import type { FlagError } from '../../../src/cli/args/flags.ts';
import {
  type CommandAt,
  commandError,
  EXAMPLE_COMMAND,
  jsonCommands,
  machineCommands,
} from '../../../src/cli/load/user-commands.ts';
import type { Settings } from '../../harness/flags.ts';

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

/** Throws if the machine cannot be loaded or the command is not what it takes. */
export async function commandsOf({ machine, command = EXAMPLE_COMMAND }: Settings): Promise<CommandAt> {
  return machine === 'kv' ? jsonCommands(command) : machineCommands(machine, command);
}

export function firstCommandError({ command = EXAMPLE_COMMAND }: Settings, error: unknown): FlagError {
  return commandError(command, error);
}
