/** Runs the command that a command line names. Only that command's module is loaded. */
import { CommanderError, type Command as Parser } from 'commander';
import { EXIT_CODES, EXIT_OK, EXIT_USAGE } from './exit-codes.ts';
import type { Call, Syntax } from './flags.ts';
import { bindBareFlags, createParser, declareSyntax, toFlagError } from './parser.ts';

export interface Command extends Syntax {
  summary: string;
  /** Lines printed after the summary. */
  details?: readonly string[];
  /** Complete example command lines. */
  examples: readonly string[];
  /** The exit codes, each with its usual meaning unless another one is given. */
  exits: readonly (number | readonly [code: number, meaning: string])[];
  /** Resolves with the exit code. `args` is the whole command line. */
  run(call: Call, args: readonly string[]): Promise<number>;
}

/** A group such as `config` loads a table of its own. */
export type CommandTable = Readonly<Record<string, { summary: string; load(): Promise<Command | CommandTable> }>>;

export const isCommand = (loaded: Command | CommandTable): loaded is Command => 'run' in loaded;

/** Resolves with the exit code. Rejects with FlagError for an invalid command line. */
export async function dispatch(table: CommandTable, args: readonly string[]): Promise<number> {
  let exitCode = EXIT_OK;
  let [parser, loaded]: [Parser, Command | CommandTable] = [createParser('synod'), table];
  const program = parser
    .description('Embeddable replicated state machine')
    .option('-v, --version', 'print the version');
  const names = args.filter((word) => word !== 'help');
  let parsed = args;
  while (!isCommand(loaded)) {
    parser.enablePositionalOptions();
    for (const [name, { summary }] of Object.entries(loaded)) parser.command(name).summary(summary);
    const name = names.shift();
    const named: Parser | undefined = parser.commands.find((one) => one.name() === name);
    // A request for help must not hide an unknown command.
    if (named === undefined && name?.startsWith('-') === false) parsed = args.slice(0, args.indexOf(name) + 1);
    if (named === undefined) break;
    [parser, loaded] = [named, await loaded[named.name()].load()];
  }
  const command = isCommand(loaded) ? loaded : undefined;
  if (command !== undefined) {
    // Otherwise `synod put key -h` would succeed, and store nothing.
    parser.helpOption('--help');
    parsed = bindBareFlags(command, args);
    const read = declareSyntax(describe(parser, command), command);
    parser.action(async () => {
      exitCode = await command.run(read(), args);
    });
  }
  try {
    await program.parseAsync(parsed, { from: 'user' });
    return exitCode;
  } catch (error) {
    const isHelp = error instanceof CommanderError && error.code.startsWith('commander.help');
    if (isHelp) return error.exitCode === 0 ? EXIT_OK : EXIT_USAGE;
    throw toFlagError(error);
  }
}

function describe(parser: Parser, { summary, details = [], examples, exits }: Command): Parser {
  const codes = exits.map((exit) => (typeof exit === 'number' ? [exit, EXIT_CODES[exit]] : exit).join('  '));
  const section = (title: string, lines: readonly string[]): string =>
    ['', title, ...lines.map((line) => `  ${line}`)].join('\n');
  return parser
    .description([summary, ...details].join('\n'))
    .addHelpText('after', [section('Examples:', examples), section('Exit codes:', codes)].join('\n'));
}
