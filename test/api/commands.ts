/** Lists every `synod` command, from the tables that the parser uses. */
import { type Command, type CommandTable, isCommand } from '../../src/cli/args/dispatch.ts';
import { COMMANDS } from '../../src/cli/command-list.ts';

export interface Listed {
  /** Such as `synod member add`. */
  name: string;
  /** Undefined for a group, which only selects a subcommand. */
  command: Command | undefined;
}

/** Lists the commands in the order of `synod --help`, each followed by its subcommands. */
export async function listCommands(parent = 'synod', table: CommandTable = COMMANDS): Promise<Listed[]> {
  const all: Listed[] = [];
  for (const [word, { load }] of Object.entries(table)) {
    const [name, loaded] = [`${parent} ${word}`, await load()];
    if (isCommand(loaded)) all.push({ name, command: loaded });
    else all.push({ name, command: undefined }, ...(await listCommands(name, loaded)));
  }
  return all;
}
