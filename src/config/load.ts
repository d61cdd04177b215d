/**
 * Loads a configuration from all sources. The precedence is options, flags, environment, file, default.
 *
 *   loadNodeConfig({ options, flags, environment, file }) ─▶ NodeConfig, and the source of every value
 */
import { isDeepStrictEqual } from 'node:util';
import { checkOptionNames } from '../api/option-names.ts';
import { SynodError } from '../base/errors.ts';
import { layerOfFile } from './config-file.ts';
import { CHOSEN_SHARDS, fail, type Layer, layerOfObject, type Resolved, resolveSettings } from './resolve.ts';
import { type Setting, variableOf } from './settings.ts';
import { type Environment, layerOfEnvironment, layerOfFlags } from './sources.ts';
import type { ClusterOptions, Config, NodeConfig, NodeOptions } from './types.ts';
import { CLUSTER_SETTINGS, clusterConfig, fillPerNode, NODE_SETTINGS, nodeConfig } from './validate.ts';

/** The sources of a configuration, from the highest precedence to the lowest. Omitted sources are not read. */
export interface ConfigSources<Options> {
  /** Settings given in code. */
  options?: Options | undefined;
  /** The unparsed values of command-line flags, keyed by setting name. */
  flags?: Readonly<Record<string, unknown>> | undefined;
  /**
   * The `SYNOD_*` variables, usually `process.env`. If you omit it and pass a `file`, a variable of the process that would
   * change a setting is an error. Pass `{}` to ignore them.
   */
  environment?: Environment | undefined;
  /** Path of a YAML or JSON file. */
  file?: string | undefined;
}

const SOURCES = ['options', 'flags', 'environment', 'file'];

/** A validated configuration, and the source of each of its values. */
export interface LoadedConfig<C> {
  /** The complete, frozen settings. Pass them to `openCluster` or `openNode`. A copy omits a default `shards`. */
  config: Readonly<C>;
  /** The value of every setting and where it came from, keyed by the setting's full name, such as `tls.ca`. */
  resolved: Resolved;
}

/**
 * Reads and validates the settings of an in-process cluster.
 *
 * @param sources The options, flags, environment and file to read.
 * @throws {SynodError} `ERR_SYNOD_CONFIG` if the file is unreadable, or a setting is unknown, missing or invalid.
 * @example
 * const { config } = await loadConfig({ environment: process.env, file: 'synod.yaml' });
 * const cluster = await openCluster(config);
 */
export async function loadConfig(sources: ConfigSources<ClusterOptions>): Promise<LoadedConfig<Config>> {
  checkOptionNames('loadConfig', sources, SOURCES);
  const resolved = resolveSettings(CLUSTER_SETTINGS, await layersOf(CLUSTER_SETTINGS, sources));
  return { config: leaveShardsOpen(clusterConfig(resolved)), resolved };
}

/**
 * Reads and validates the settings of a node, as `synod node` does.
 *
 * @param sources The options, flags, environment and file to read.
 * @throws {SynodError} `ERR_SYNOD_CONFIG` if the file is unreadable, or a setting is unknown, missing or invalid.
 * @example
 * const { config } = await loadNodeConfig({ options: { id: 1 }, environment: process.env, file: 'synod.yaml' });
 * const node = await openNode(config);
 */
export async function loadNodeConfig(sources: ConfigSources<NodeOptions>): Promise<LoadedConfig<NodeConfig>> {
  checkOptionNames('loadNodeConfig', sources, SOURCES);
  const resolved = resolveSettings(NODE_SETTINGS, await layersOf(NODE_SETTINGS, sources));
  return { config: leaveShardsOpen(nodeConfig(resolved)), resolved };
}

/**
 * Hides a shard count that the user has not given from copies. In `{ ...config, machine }` it is then chosen again, and in
 * `{ ...config, shards: 1 }` it counts as given, whatever the default was.
 */
function leaveShardsOpen<C extends { shards: number }>(config: Readonly<C>): Readonly<C> {
  if (!(CHOSEN_SHARDS in config)) return config;
  const copy = { ...config };
  Reflect.deleteProperty(copy, CHOSEN_SHARDS);
  return Object.freeze(Object.defineProperty(copy, 'shards', { enumerable: false }));
}

/** A configuration that several nodes or programs share. */
export interface SharedConfig {
  /** The settings, with placeholders for those that are missing. */
  config: Readonly<Config | NodeConfig>;
  /** The names of the settings, such as `id`, that each node or program must supply itself. */
  missing: string[];
}

/** Validates a configuration that several nodes or programs share. */
export async function checkShared(kind: 'cluster' | 'node', sources: ConfigSources<object>): Promise<SharedConfig> {
  const settings = kind === 'node' ? NODE_SETTINGS : CLUSTER_SETTINGS;
  const resolved = resolveSettings(settings, await layersOf(settings, sources));
  const missing = fillPerNode(resolved);
  return { config: kind === 'node' ? nodeConfig(resolved) : clusterConfig(resolved), missing };
}

async function layersOf(settings: readonly Setting[], sources: ConfigSources<object>): Promise<Layer[]> {
  const layers = [
    layerOfObject(settings, sources.options ?? {}, () => ''),
    layerOfFlags(settings, sources.flags ?? {}),
    layerOfEnvironment(settings, sources.environment ?? {}),
  ];
  if (sources.file === undefined) return layers;
  const file = await layerOfFile(settings, sources.file);
  refuseStandingBootstrap(file);
  if (sources.environment === undefined) refuseUnreadVariables(settings, layers, file);
  return [...layers, file];
}

/** An operator who sets a variable expects it to override the file, as it does for `synod node`. */
function refuseUnreadVariables(settings: readonly Setting[], higher: readonly Layer[], file: Layer): void {
  for (const { name, parse, default: preset } of settings) {
    const text = process.env[variableOf(name)];
    if (!text || parse === undefined || higher.some((layer) => layer.get(name)?.value !== undefined)) continue;
    if (isDeepStrictEqual(parse(text), file.get(name)?.value ?? preset)) continue;
    throw new SynodError(
      'ERR_SYNOD_CONFIG',
      `${variableOf(name)} is set, but would be ignored. Beside file, pass environment: process.env to use it, or environment: {} to ignore it.`,
    );
  }
}

/**
 * Rejects `bootstrap: true` in a configuration file. That setting creates a new cluster, which must happen only once,
 * but the file is read at every start (rule S13).
 */
function refuseStandingBootstrap(file: Layer): void {
  const given = file.get('bootstrap');
  if (given?.value === true)
    fail('bootstrap', given.source, true, 'false in a file; pass the flag --bootstrap at the first start only');
}
