/** The command lines of the simulator's tools: tables of flags, parsed as those of `synod` are. */
import {
  describeFlags,
  FlagError,
  type FlagSetting,
  type FlagValues,
  integerIn,
  parseFlags,
} from '../../src/cli/args/flags.ts';

/** A flag with a whole number, of which 0 may mean something of its own. */
export function whole(name: string, preset: number | undefined, min: number, max: number, doc: string): FlagSetting {
  return { name, default: preset, doc, ...integerIn(min, max) };
}

export const JSON_FLAG: FlagSetting = { name: 'json', default: false, allowed: 'no value', doc: 'one JSON line' };
const HELP: FlagSetting = { name: 'help', default: false, allowed: 'no value', doc: 'this text' };

/** Runs a command; what is wrong with its arguments is one line and exit code 2. */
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
