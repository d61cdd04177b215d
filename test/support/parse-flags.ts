/** Parses a command line as the commands do. */
import type { FlagSetting, FlagValues } from '../../src/cli/args/flags.ts';
import { parseCall } from '../../src/cli/args/parser.ts';
import { DEMO_SETTINGS, type DemoOptions, demoOptionsOf } from '../../src/cli/demo/options.ts';

export const parseFlags = (flags: readonly FlagSetting[], args: readonly string[]): FlagValues =>
  parseCall({ flags }, args).values;

export const parseDemoOptions = (args: readonly string[]): DemoOptions =>
  demoOptionsOf(parseCall({ flags: DEMO_SETTINGS }, args));
