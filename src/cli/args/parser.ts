/** Declares a table of flags to commander, and reports commander's errors as `FlagError`. */
import { Command, CommanderError, Option } from 'commander';
import { type Call, FlagError, type FlagSetting, type FlagValue, kebabCase, type Syntax } from './flags.ts';

/** Returns a parser that throws instead of exiting. Its subcommands inherit that. */
export function createParser(name: string): Command {
  const print = (text: string): void => console.log(text.trimEnd());
  return new Command(name).exitOverride().configureOutput({ writeOut: print, writeErr: print, outputError() {} });
}

/** Declares the arguments and flags, and returns a function that reads them once `parser` has run. */
export function declareSyntax(parser: Command, { words, flags }: Syntax): () => Call {
  if (words !== undefined) parser.arguments(words);
  const options = flags.map(optionOf);
  for (const option of options) parser.addOption(option);
  return () => {
    const given = flags.map((_, at) => parser.getOptionValue(options[at].attributeName()) as FlagValue | undefined);
    return {
      values: Object.fromEntries(flags.map(({ name, default: preset }, at) => [name, given[at] ?? preset])),
      given: flags.filter((_, at) => given[at] !== undefined).map(({ name }) => name),
      words: parser.args,
    };
  };
}

function optionOf(setting: FlagSetting): Option {
  const { name, parse, bare, allowed, isList } = setting;
  const flag = `--${kebabCase(name)}`;
  if (parse === undefined) return new Option(flag, describeFlag(setting));
  const option = new Option(`${flag} ${bare === undefined ? '<value>' : '[value]'}`, describeFlag(setting));
  return option.preset(bare).argParser((text: string, previous: unknown) => {
    if (isList === true && previous !== undefined)
      throw new FlagError(flag, 'given more than once; separate its values with commas');
    const value = parse(text);
    if (value === undefined) throw new FlagError(flag, `expected ${allowed}, got '${text}'`);
    return value;
  });
}

export function describeFlag({ doc, parse, allowed, default: preset }: FlagSetting): string {
  if (parse === undefined) return doc;
  return `${doc} (${allowed}${preset === undefined || preset === false ? '' : `, default ${preset}`})`;
}

/** Keeps a flag whose value is optional from taking an argument of the command, as in `--insecure synod.yaml`. */
export function bindBareFlags({ words, flags }: Syntax, args: readonly string[]): string[] {
  return args.map((arg, at) => {
    const flag = words === undefined ? undefined : flags.find(({ name }) => arg === `--${kebabCase(name)}`);
    return flag?.bare === undefined || flag.parse?.(args[at + 1] ?? '') !== undefined ? arg : `${arg}=${flag.bare}`;
  });
}

/** Returns a `FlagError` for an invalid command line, and any other error unchanged. */
export function toFlagError(error: unknown): unknown {
  if (!(error instanceof CommanderError)) return error;
  const advice = /unknown option '-[^-]/.test(error.message)
    ? 'put -- before an argument that begins with a dash; '
    : '';
  const [problem, hint = `(${advice}--help shows the usage)`] = error.message.replace(/^error: /, '').split('\n');
  return new FlagError('invalid command line', `${problem} ${hint}`);
}

/** Parses the command line of a script that has no subcommands. Throws FlagError. */
export function parseCall(syntax: Syntax, args: readonly string[]): Call {
  const parser = createParser('').helpOption(false);
  const read = declareSyntax(parser, syntax);
  try {
    parser.parse(bindBareFlags(syntax, args), { from: 'user' });
  } catch (error) {
    throw toFlagError(error);
  }
  return read();
}

/** Returns the help of such a script. */
export function describeSyntax(name: string, syntax: Syntax): string {
  const parser = createParser(name).helpOption(false);
  declareSyntax(parser, syntax);
  return parser.helpInformation();
}
