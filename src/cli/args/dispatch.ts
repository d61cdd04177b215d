/**
 * Selects a command by its name. Each command is a function that is loaded on demand. A group such as `config` has its
 * own table of subcommands.
 */
import { suggestName } from '../../base/suggest.ts';
import { EXIT_OK, EXIT_USAGE } from './exit-codes.ts';
import { FlagError } from './flags.ts';

/** Takes the arguments after the command's name and resolves with the exit code. */
export type Run = (args: readonly string[]) => Promise<number>;

export interface Entry {
  summary: string;
  load(): Promise<Run>;
}

export type CommandTable = Readonly<Record<string, Entry>>;

/**
 * Runs the command that the first argument names. `path` is the part of the command line that was already consumed,
 * such as "synod config", and is shown in the help text.
 */
export async function dispatch(path: string, table: CommandTable, args: readonly string[]): Promise<number> {
  const [name, ...rest] = args;
  if (name === undefined || name === '--help' || name === '-h' || name === 'help') {
    const [inner] = rest;
    if (name === 'help' && inner !== undefined) return await dispatch(path, table, [inner, '--help']);
    console.log(commandsHelp(path, table));
    return name === undefined ? EXIT_USAGE : EXIT_OK;
  }
  if (!Object.hasOwn(table, name)) throw unknownCommand(table, name);
  const run = await (table[name] as Entry).load();
  return await run(rest);
}

export function commandsHelp(path: string, table: CommandTable): string {
  const width = Math.max(...Object.keys(table).map((name) => name.length));
  const lines = Object.entries(table).map(([name, { summary }]) => `  ${path} ${name.padEnd(width)}  ${summary}`);
  return [...lines, '', `Run "${path} <command> --help" for details.`].join('\n');
}

function unknownCommand(table: CommandTable, name: string): FlagError {
  const names = Object.keys(table);
  const near = suggestName(name, names);
  const hint = near === undefined ? `the commands are ${names.join(', ')}` : `did you mean ${near}?`;
  return new FlagError(name.slice(0, 100), `unknown command; ${hint}`);
}
