/**
 * `synod config check|print` resolves the settings of a node or cluster from the file, the environment and the flags,
 * and reports the source of each value.
 */

import { Console } from 'node:console';
import table from 'text-table';
import { type Address, formatAddress, formatMember, type Member } from '../../config/addresses.ts';
import { type ConfigSources, checkShared, loadConfig, loadNodeConfig } from '../../config/load.ts';
import { flagOf, SETTINGS } from '../../config/settings.ts';
import { CLUSTER_SETTINGS, NODE_SETTINGS } from '../../config/validate.ts';
import { JSON_FLAG } from '../args/client-flags.ts';
import { CONFIG_FLAG, configFileOf, settingFlags, textsOf } from '../args/config-flags.ts';
import type { Command, CommandTable } from '../args/dispatch.ts';
import { EXIT_OK, EXIT_USAGE } from '../args/exit-codes.ts';
import { type Call, FlagError, type FlagSetting, type FlagValues, oneOf } from '../args/flags.ts';
import { withOutput } from '../output/reserved-output.ts';
import { checkNamedFiles } from './config-files.ts';

const FLAGS: readonly FlagSetting[] = [
  CONFIG_FLAG,
  { name: 'for', default: 'node', ...oneOf(['node', 'cluster']), doc: 'use the settings of a node or of openCluster' },
  JSON_FLAG,
  ...settingFlags(SETTINGS),
];

const entry = (name: string, summary: string, run: Command['run']): CommandTable[string] => ({
  summary,
  load: async () => ({
    words: '[file]',
    summary: `${summary}. Flags override environment variables, which override the file.`,
    examples: [`synod config ${name} synod.yaml`, `synod config ${name} --for cluster --shards 8`],
    flags: FLAGS,
    exits: [
      [EXIT_OK, 'valid'],
      [EXIT_USAGE, 'invalid; the error names the setting, its source, the value and the allowed range'],
    ],
    run,
  }),
});

export const CONFIG: CommandTable = {
  check: entry(
    'check',
    'check that the file, environment and flags form a valid configuration, and read the files that it names',
    runCheck,
  ),
  print: entry('print', 'print every setting with its value and its source', runPrint),
};

async function runCheck({ values, words }: Call, args: readonly string[]): Promise<number> {
  const { kind, sources } = sourcesOf(values, words);
  const isJson = values['json'] === true;
  // The machine's module may log when it is loaded.
  return await withOutput(isJson, args, async (output) => {
    const shared = await checkShared(kind, sources);
    await checkNamedFiles(shared);
    const [{ file }, { missing }] = [sources, shared];
    const left = missing.length === 0 ? '' : `; each ${SUPPLIER[kind]} must still set ${missing.join(', ')}`;
    const result = { ok: true, file: file ?? null, ...(missing.length === 0 ? {} : { missing }) };
    new Console(output).log(isJson ? JSON.stringify(result) : `${file ?? 'environment and flags'}: valid${left}`);
    return EXIT_OK;
  });
}

async function runPrint({ values, words }: Call): Promise<number> {
  const { kind, sources } = sourcesOf(values, words);
  const { resolved } = kind === 'cluster' ? await loadConfig(sources) : await loadNodeConfig(sources);
  const rows = [...resolved].map(([name, { value, source }]) => ({
    name,
    value: name === 'machineOptions' ? value : plain(value),
    source: source || 'options',
  }));
  if (values['json'] === true) {
    const settings = Object.fromEntries(
      rows.map(({ name, value, source }) => [name, { value: value ?? null, source }]),
    );
    console.log(JSON.stringify({ settings }));
    return EXIT_OK;
  }
  const show = (value: unknown): string => (typeof value === 'object' ? JSON.stringify(value) : String(value));
  const shown = rows.filter(({ name }) => name !== 'logger' && name !== 'canLead');
  console.log(table(shown.map(({ name, value, source }) => [name, `${show(value ?? '-')}  (${source})`])));
  return EXIT_OK;
}

/**
 * The noun for the message "each … must still set …", which `synod config check` prints if a shared configuration file
 * omits required settings.
 */
const SUPPLIER = { node: 'node', cluster: 'program' } as const;

interface ConfigRequest {
  kind: 'cluster' | 'node';
  sources: Pick<ConfigSources<object>, 'flags' | 'environment' | 'file'>;
}

function sourcesOf(values: FlagValues, [word]: string[]): ConfigRequest {
  const file = word ?? configFileOf(values, process.env);
  const kind = values['for'] === 'cluster' ? 'cluster' : 'node';
  const flags = textsOf(SETTINGS, values);
  const own = kind === 'cluster' ? CLUSTER_SETTINGS : NODE_SETTINGS;
  const foreign = Object.keys(flags).find((name) => own.every((setting) => setting.name !== name));
  if (foreign !== undefined) throw new FlagError(flagOf(foreign), `is not a setting of a ${kind}; see --for`);
  return { kind, sources: { flags, environment: process.env, file } };
}

/** Converts a resolved value to the form that is written in a configuration file. */
function plain(value: unknown): unknown {
  if (Array.isArray(value))
    return value.map((one) => (typeof one === 'number' ? one : formatMember(one as Member))).join(',');
  return typeof value === 'object' && value !== null && 'port' in value ? formatAddress(value as Address) : value;
}
