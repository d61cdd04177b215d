/** Command-line parsing for the simulator's tools, with the same flag tables and parser as the `synod` command. */
import { FlagError, type FlagSetting, type FlagValues, integerIn } from '../../src/cli/args/flags.ts';
import { describeSyntax, parseCall } from '../../src/cli/args/parser.ts';

/** Defines a flag that takes an integer from `min` to `max`. */
export function whole(name: string, preset: number | undefined, min: number, max: number, doc: string): FlagSetting {
  return { name, default: preset, doc, ...integerIn(min, max) };
}

export const JSON_FLAG: FlagSetting = { name: 'json', default: false, allowed: 'no value', doc: 'one JSON line' };
const HELP: FlagSetting = { name: 'help', default: false, allowed: 'no value', doc: 'this text' };

/** Parses the flags and runs `command`. An invalid argument prints one line and sets exit code 2. */
export async function runCommand(
  usage: string,
  table: readonly FlagSetting[],
  command: (values: FlagValues) => Promise<void> | void,
): Promise<void> {
  try {
    const syntax = { flags: [...table, HELP] };
    const { values } = parseCall(syntax, process.argv.slice(2));
    if (values['help'] === true) console.log(describeSyntax(usage, syntax));
    else await command(values);
  } catch (error) {
    if (!(error instanceof FlagError)) throw error;
    console.error(error.message);
    process.exitCode = 2;
  }
}
