/** Collects the help of every `synod` command. The help is printed from the tables that the parser uses. */
import { dispatch } from '../../src/cli/args/dispatch.ts';
import { COMMANDS } from '../../src/cli/command-list.ts';

export interface Help {
  /** Such as `synod member add`. */
  command: string;
  text: string;
  /** True if the command only selects a subcommand. */
  isGroup: boolean;
}

/** Lists the commands in the order of `synod --help`, each followed by its subcommands. */
export async function listHelp(parent: readonly string[] = [], names = Object.keys(COMMANDS)): Promise<Help[]> {
  const all: Help[] = [];
  for (const name of names) {
    const words = [...parent, name];
    const command = `synod ${words.join(' ')}`;
    const text = await helpOf(words);
    const isGroup = text.includes(`"${command} <command> --help"`);
    const inner = Array.from(text.matchAll(new RegExp(`^ {2}${command} ([a-z-]+) {2}`, 'gm')), (match) => match[1]);
    if (isGroup ? inner.length === 0 : !/^ {2}--[a-z]/m.test(text))
      throw new Error(`The help of ${command} shows neither flags nor subcommands.`);
    all.push({ command, text, isGroup }, ...(isGroup ? await listHelp(words, inner) : []));
  }
  return all;
}

async function helpOf(words: readonly string[]): Promise<string> {
  const { log } = console;
  let help = '';
  console.log = (text: string): void => {
    help += `${text}\n`;
  };
  try {
    await dispatch('synod', COMMANDS, [...words, '--help']);
  } finally {
    console.log = log;
  }
  return help;
}
