/** Exposes settings as command-line flags, and collects their values for the configuration loader. */
import { flagOf, type Setting, variableOf } from '../../config/settings.ts';
import { FlagError, type FlagSetting, type FlagValues } from './flags.ts';

export const CONFIG_FLAG: FlagSetting = {
  name: 'config',
  default: undefined,
  allowed: 'the path of a YAML or JSON file; default SYNOD_CONFIG',
  parse: (text) => (text === '' ? undefined : text),
  doc: 'configuration file',
};

/**
 * Returns one command-line flag per setting. The flags keep their values as text, which the configuration loader
 * validates together with the file and the environment.
 */
export function settingFlags(settings: readonly Setting[]): FlagSetting[] {
  return settings.filter(({ parse }) => parse !== undefined).map(settingFlag);
}

function settingFlag({ name, default: preset, allowed, doc, isSwitch, parse, read }: Setting): FlagSetting {
  const range = `${allowed}${preset === undefined ? '' : `; default ${preset}`}; ${variableOf(name)}`;
  const flag = { name: flagOf(name).slice(2), default: undefined, allowed: range, doc };
  if (isSwitch !== true) return { ...flag, parse: (text) => text };
  return { ...flag, bare: 'true', parse: (text) => (read(parse?.(text)) === undefined ? undefined : text) };
}

/** Returns the unparsed values of the settings that were given on the command line, keyed by setting name. */
export function textsOf(settings: readonly Setting[], values: FlagValues): Record<string, string> {
  const texts: Record<string, string> = {};
  for (const { name } of settings) {
    const value = values[flagOf(name).slice(2)];
    if (value !== undefined) texts[name] = String(value);
  }
  return texts;
}

/** Returns the path of the configuration file from `--config`, or else from SYNOD_CONFIG. */
export function configFileOf(values: FlagValues, environment: NodeJS.ProcessEnv): string | undefined {
  const flag = values['config'];
  if (flag !== undefined && typeof flag !== 'string')
    throw new FlagError('--config', 'expected the path of a YAML or JSON file');
  return flag ?? (environment['SYNOD_CONFIG'] || undefined);
}
