/** Command-line parsing for the simulator's tools, with the same flag tables and parser as the `synod` command. */
import {
  describeFlags,
  FlagError,
  type FlagSetting,
  type FlagValues,
  integerIn,
  parseFlags,
} from '../../src/cli/args/flags.ts';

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
    const values = parseFlags([...table, HELP], process.argv.slice(2));
    if (values['help'] === true) console.log(`${usage} [flags]\n${describeFlags([...table, HELP])}`);
    else await command(values);
  } catch (error) {
    if (!(error instanceof FlagError)) throw error;
    console.error(error.message);
    process.exitCode = 2;
  }
}
