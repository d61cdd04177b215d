/**
 * `synod config check|print` resolves the settings of a node or cluster from the file, the environment and the flags,
 * and reports the source of each value.
 */

import { Console } from 'node:console';
import { type Address, formatAddress, formatMember, type Member } from '../../config/addresses.ts';
import { type ConfigSources, checkShared, loadConfig, loadNodeConfig } from '../../config/load.ts';
import { settingHelp } from '../../config/settings.ts';
import { CLUSTER_SETTINGS, NODE_SETTINGS } from '../../config/validate.ts';
import { exampleLines } from '../args/client-flags.ts';
import { CONFIG_FLAG, configFileOf, settingFlags, textsOf } from '../args/config-flags.ts';
import { type CommandTable, dispatch } from '../args/dispatch.ts';
import { EXIT_OK } from '../args/exit-codes.ts';
import { type FlagSetting, type FlagValues, oneOf, parseCall } from '../args/flags.ts';
import { withOutput } from '../output/reserved-output.ts';
import { checkNamedFiles } from './config-files.ts';

const OWN_FLAGS: readonly FlagSetting[] = [
  CONFIG_FLAG,
  { name: 'for', default: 'node', ...oneOf(['node', 'cluster']), doc: 'use the settings of a node or of openCluster' },
  { name: 'json', default: false, allowed: '', doc: 'print one line of JSON' },
  { name: 'help', default: false, allowed: '', doc: 'show this help' },
];

const COMMANDS: CommandTable = {
  check: {
    summary: 'check that the file, environment and flags form a valid configuration, and read the files that it names',
    load: async () => runCheck,
  },
  print: { summary: 'print every setting with its value and its source', load: async () => runPrint },
};

export async function runConfig(args: readonly string[]): Promise<number> {
  return await dispatch('synod config', COMMANDS, args);
}

async function runCheck(args: readonly string[]): Promise<number> {
  const { values, words } = parse(args);
  if (values['help'] === true) return help('check', values);
  const { kind, sources } = sourcesOf(values, words);
  const isJson = values['json'] === true;
  // The machine's module may log when it is loaded.
  return await withOutput(isJson, ['config', 'check', ...args], async (output) => {
    const shared = await checkShared(kind, sources);
    await checkNamedFiles(shared);
    const [{ file }, { missing }] = [sources, shared];
    const left = missing.length === 0 ? '' : `; each ${SUPPLIER[kind]} must still set ${missing.join(', ')}`;
    const result = { ok: true, file: file ?? null, ...(missing.length === 0 ? {} : { missing }) };
    new Console(output).log(isJson ? JSON.stringify(result) : `${file ?? 'environment and flags'}: valid${left}`);
    return EXIT_OK;
  });
}

async function runPrint(args: readonly string[]): Promise<number> {
  const { values, words } = parse(args);
  if (values['help'] === true) return help('print', values);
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
  const width = Math.max(...rows.map(({ name }) => name.length));
  for (const { name, value, source } of rows) {
    if (name === 'logger' || name === 'canLead') continue;
    const text = typeof value === 'object' && value !== null ? JSON.stringify(value) : String(value ?? '-');
    console.log(`${name.padEnd(width)}  ${text}  (${source})`);
  }
  return EXIT_OK;
}

function parse(args: readonly string[]): { values: FlagValues; words: string[] } {
  const settings = /(^|\n)--for[=\n]cluster(\n|$)/.test(args.join('\n')) ? CLUSTER_SETTINGS : NODE_SETTINGS;
  return parseCall([...OWN_FLAGS, ...settingFlags(settings)], args, ['file?']);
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
  const flags = textsOf(kind === 'cluster' ? CLUSTER_SETTINGS : NODE_SETTINGS, values);
  return { kind, sources: { flags, environment: process.env, file } };
}

/** Converts a resolved value to the form that is written in a configuration file. */
function plain(value: unknown): unknown {
  if (Array.isArray(value))
    return value.map((one) => (typeof one === 'number' ? one : formatMember(one as Member))).join(',');
  return typeof value === 'object' && value !== null && 'port' in value ? formatAddress(value as Address) : value;
}

function help(name: 'check' | 'print', values: FlagValues): number {
  const settings = values['for'] === 'cluster' ? CLUSTER_SETTINGS : NODE_SETTINGS;
  const lines = [
    `synod config ${name} [file] [--for node|cluster] [--json] [settings]`,
    '',
    `${COMMANDS[name]?.summary}. Flags override environment variables, which override the file.`,
    '',
    ...exampleLines([`synod config ${name} synod.yaml`, `synod config ${name} --for cluster --shards 8`]),
    '',
    ...settings.filter(({ parse: fromText }) => fromText !== undefined).map(settingHelp),
    '',
    'Exit codes: 0 valid, 2 invalid. The error names the setting, its source, the value and the allowed range.',
  ];
  console.log(lines.join('\n'));
  return EXIT_OK;
}
