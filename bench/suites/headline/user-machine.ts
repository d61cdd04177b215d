/** The state machine of the headline cases and its commands: those of `--machine` and `--command`, or else a wallet. */
import type { FlagError } from '../../../src/cli/args/flags.ts';
import {
  type CommandAt,
  commandError,
  EXAMPLE_COMMAND,
  jsonCommands,
  machineCommands,
} from '../../../src/cli/load/user-commands.ts';
import type { Settings } from '../../harness/flags.ts';
import { DEPOSIT, walletFor } from '../../loads/wallet.ts';

/** Returns the `machine` option. `dist` is the URL of the folder of the Synod build that will run it. */
export function machineOf({ machine }: Settings, dist: URL): string {
  return machine === 'kv' ? walletFor(dist) : machine;
}

export const templateOf = ({ machine, command }: Settings): string =>
  command ?? (machine === 'kv' ? JSON.stringify(DEPOSIT) : EXAMPLE_COMMAND);

/** Throws if the machine cannot be loaded or the command is not what it takes. */
export async function commandsOf(settings: Settings): Promise<CommandAt> {
  const { machine } = settings;
  return machine === 'kv' ? jsonCommands(templateOf(settings)) : machineCommands(machine, templateOf(settings));
}

export function firstCommandError(settings: Settings, error: unknown): FlagError {
  return commandError(templateOf(settings), error);
}
