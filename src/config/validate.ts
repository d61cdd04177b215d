/**
 * Turns the user's options into complete, frozen settings, and checks the constraints between settings.
 *
 *   openCluster(options) ─▶ validateOptions ─────▶ Config ─────┐
 *   openNode(options) ────▶ validateNodeOptions ─▶ NodeConfig ─┴▶ engine
 */
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { isLoopback } from '../api/net/loopback.ts';
import { type Address, formatMember, isUnspecified, type Member } from './addresses.ts';
import { defaultLimit, laneBytesFor } from './command-limit.ts';
import { type LayoutSettings, planLayout } from './layout-plan.ts';
import { CHOSEN_KEYS, fail, type Given, type Layer, layerOfObject, type Resolved, resolveSettings } from './resolve.ts';
import { type Setting, settingsOf } from './settings.ts';
import type { ClusterOptions, Config, NodeConfig, NodeOptions, TlsFiles } from './types.ts';

export const CLUSTER_SETTINGS = settingsOf('cluster');
export const NODE_SETTINGS = settingsOf('node');
const PLAIN_NODE_SETTINGS = NODE_SETTINGS.filter(({ name }) => !name.includes('.'));
/** The default shard count of a new cluster with a machine. */
const MACHINE_SHARDS = 4;

/**
 * Validates the options of an in-process cluster and fills in defaults. For an invalid option it throws
 * ERR_SYNOD_CONFIG, whose message gives the option's name, its value and the allowed range.
 */
export function validateOptions(options: ClusterOptions = {}): Readonly<Config> {
  return clusterConfig(resolveSettings(CLUSTER_SETTINGS, [optionsLayer(CLUSTER_SETTINGS, options)]));
}

/** Validates a node's options and fills in defaults. Throws ERR_SYNOD_CONFIG for an invalid option. */
export function validateNodeOptions(options: NodeOptions = {}): Readonly<NodeConfig> {
  return nodeConfig(resolveSettings(NODE_SETTINGS, [optionsLayer(NODE_SETTINGS, options)]));
}

function optionsLayer(settings: typeof CLUSTER_SETTINGS, options: unknown): Layer {
  return layerOfObject(settings, options, () => '');
}

export function clusterConfig(resolved: Resolved): Readonly<Config> {
  complete(resolved);
  checkRelations(resolved);
  return freeze(pick(resolved, CLUSTER_SETTINGS) as unknown as Config);
}

export function nodeConfig(resolved: Resolved): Readonly<NodeConfig> {
  complete(resolved);
  checkRelations(resolved);
  const members = get<readonly Member[] | undefined>(resolved, 'members');
  if (members === undefined)
    failAt(resolved, 'members', "every node of the cluster, such as '1@10.0.0.1:7101,2@10.0.0.2:7101'");
  const self = members.find(({ id }) => id === get(resolved, 'id'));
  if (self === undefined)
    failAt(resolved, 'id', `the id of one of the members: ${members.map(({ id }) => id).join(', ')}`);
  const listen = get<Address | undefined>(resolved, 'listen') ?? { host: self.host, port: self.port };
  resolved.set('listen', { value: listen, source: resolved.get('listen')?.source ?? '' });
  refuseUnspecified(resolved, members, self.id);
  const client = get<Address | 'off'>(resolved, 'client.listen');
  const tls = readTls(resolved);
  checkEncryption(resolved, members, listen, tls);
  const config = pick(resolved, PLAIN_NODE_SETTINGS) as unknown as NodeConfig;
  // Complete settings are valid options, in which these two must not be undefined.
  if (tls !== undefined) config.tls = tls;
  const access = get<string | undefined>(resolved, 'client.access');
  config.client = {
    listen: client === 'off' ? undefined : client,
    insecure: get(resolved, 'client.insecure'),
    ...(access !== undefined && { access }),
    streamsMax: get(resolved, 'client.streamsMax'),
  };
  const resp = get<Address | 'off'>(resolved, 'resp.listen');
  config.resp = Object.freeze({
    listen: resp === 'off' ? undefined : resp,
    connectionsMax: get<number>(resolved, 'resp.connectionsMax'),
  });
  return freeze(config);
}

/** Returns the values of these settings, keyed by name. */
function pick(resolved: Resolved, settings: readonly Setting[]): Record<string, unknown> {
  const values = Object.fromEntries(settings.map(({ name }) => [name, get(resolved, name)]));
  for (const [name, key] of CHOSEN_KEYS) if (resolved.get(name)?.isChosen) values[key] = values[name];
  return values;
}

function chooseWorkers(resolved: Resolved): void {
  const directory = usedDirectory(resolved);
  const [shards, logs] = (['shards', 'logs'] as const).map((field) =>
    directory === undefined ? undefined : storedCount(directory, field),
  );
  const stored = shards === undefined || logs === undefined ? undefined : { shards, logs };
  const plan = planLayout(pick(resolved, CLUSTER_SETTINGS) as unknown as LayoutSettings, stored);
  resolved.set('workers', { value: plan.logs, source: resolved.get('workers')?.source ?? '', isChosen: true });
}

function usedDirectory(resolved: Resolved): string | undefined {
  return get(resolved, 'durability') === 'memory' ? undefined : get(resolved, 'directory');
}

/**
 * A directory keeps its count. In a new one, the store gets one shard for each worker that the user asks for, because
 * further shards on a worker only cost time and split transactions. A machine's handlers can use more workers.
 */
function chooseShards(resolved: Resolved): void {
  const [shards, workers] = [resolved.get('shards'), resolved.get('workers')] as Given[];
  if (shards.value !== undefined && !shards.isChosen) return;
  const directory = get<string | undefined>(resolved, 'directory');
  const ofStore = workers.value === 'auto' || workers.isChosen ? 1 : workers.value;
  const ofNew = get(resolved, 'machine') === 'kv' ? ofStore : MACHINE_SHARDS;
  const value = (directory === undefined ? undefined : storedShards(directory)) ?? ofNew;
  if (workers.isChosen && value !== shards.value) replace(resolved, 'workers', 'auto');
  resolved.set('shards', { ...shards, value, isChosen: true });
}

/**
 * Fills in the defaults that must be computed: the shard and worker counts, the lease time, the random seed, and the sizes of
 * commands and of the request buffer.
 */
function complete(resolved: Resolved): void {
  chooseShards(resolved);
  if (get(resolved, 'workers') === 'auto') chooseWorkers(resolved);
  if (get(resolved, 'leaseMs') === 'auto') replace(resolved, 'leaseMs', electionTimeoutMs(resolved) >> 1);
  if (get(resolved, 'seed') === undefined) replace(resolved, 'seed', randomBytes(4).readUInt32LE());
  if (resolved.get('payloadBytesMax')?.source === 'default')
    replace(resolved, 'payloadBytesMax', payloadLimit(resolved));
  if (resolved.get('laneBytes')?.source !== 'default') return;
  const needed = laneBytesFor(get(resolved, 'payloadBytesMax'));
  if (get<number>(resolved, 'laneBytes') < needed) replace(resolved, 'laneBytes', needed);
}

function payloadLimit(resolved: Resolved): number {
  const directory = usedDirectory(resolved);
  // A restored backup starts a new cluster. A replica's folder has the limit among the settings of its cluster.
  const stored =
    directory === undefined ? undefined : storedMetadata(directory, ['node.json', 'cluster.json', 'identity.json']);
  const isRejoining =
    resolved.has('members') && get(resolved, 'lostReplicas') === 'rejoin' && !get(resolved, 'bootstrap');
  return defaultLimit({
    stored: stored?.shape ?? stored,
    isJoining: get(resolved, 'join') === true || isRejoining,
    laneBytes: resolved.get('laneBytes')?.source === 'default' ? undefined : get(resolved, 'laneBytes'),
  });
}

function electionTimeoutMs(resolved: Resolved): number {
  return get<number>(resolved, 'electionTimeoutTicks') * get<number>(resolved, 'tickMs');
}

function checkRelations(resolved: Resolved): void {
  if (get(resolved, 'directory') === undefined && get(resolved, 'durability') !== 'memory') {
    failAt(resolved, 'directory', "a path, or durability 'memory' to keep nothing on disk");
  }
  if (get<number>(resolved, 'coldBytesMax') > 0) {
    if (get(resolved, 'durability') === 'memory')
      failAt(resolved, 'coldBytesMax', "0 with durability 'memory', which keeps nothing on disk");
    if (get(resolved, 'memoryBytesMax') === 0)
      failAt(resolved, 'coldBytesMax', '0 with memoryBytesMax 0, because nothing leaves an unlimited memory');
    if (get(resolved, 'native') === 'off')
      failAt(
        resolved,
        'coldBytesMax',
        "0 with native 'off', because only the addon returns freed memory to the system",
      );
  }
  const heartbeatTicks = get<number>(resolved, 'heartbeatTicks');
  if (heartbeatTicks * 4 >= get<number>(resolved, 'electionTimeoutTicks')) {
    failAt(resolved, 'electionTimeoutTicks', `more than 4 times heartbeatTicks (${heartbeatTicks})`);
  }
  const payloadBytesMax = get<number>(resolved, 'payloadBytesMax');
  const laneBytes = laneBytesFor(payloadBytesMax);
  if (get<number>(resolved, 'laneBytes') < laneBytes) {
    failAt(resolved, 'laneBytes', `at least ${laneBytes} with payloadBytesMax ${payloadBytesMax}`);
  }
}

function readTls(resolved: Resolved): TlsFiles | undefined {
  const names = ['tls.ca', 'tls.cert', 'tls.key'] as const;
  const missing = names.filter((name) => get(resolved, name) === undefined);
  if (missing.length === names.length) return undefined;
  for (const name of missing) failAt(resolved, name, 'a path: tls needs ca, cert and key together');
  const revoked = get<string | undefined>(resolved, 'tls.revoked');
  const files = {
    ca: get<string>(resolved, 'tls.ca'),
    cert: get<string>(resolved, 'tls.cert'),
    key: get<string>(resolved, 'tls.key'),
  };
  return revoked === undefined ? files : { ...files, revoked };
}

/** Rejects unencrypted traffic on addresses other than loopback, unless an `insecure` setting allows it. */
function checkEncryption(
  resolved: Resolved,
  members: readonly Member[],
  listen: Address,
  tls: TlsFiles | undefined,
): void {
  if (tls !== undefined) return;
  const remedy = "tls.ca, tls.cert and tls.key ('synod cert' creates test certificates)";
  const open = members.find(({ host }) => !isLoopback(host));
  if (!get<boolean>(resolved, 'insecure')) {
    const advice = `a loopback address, because TLS is off. Set ${remedy}, or set insecure: true to allow unencrypted traffic`;
    if (open !== undefined) fail('members', resolved.get('members')?.source ?? '', formatMember(open), advice);
    if (!isLoopback(listen.host)) fail('listen', resolved.get('listen')?.source ?? '', listen.host, advice);
  }
  if (get<boolean>(resolved, 'client.insecure')) return;
  const advice = `a loopback address, because TLS is off. Set ${remedy}, or set client.insecure: true to allow unencrypted traffic`;
  for (const name of ['client.listen', 'resp.listen']) {
    const address = get<Address | 'off'>(resolved, name);
    if (address !== 'off' && !isLoopback(address.host))
      fail(name, resolved.get(name)?.source ?? '', address.host, advice);
  }
}

function get<T>(resolved: Resolved, name: string): T {
  return resolved.get(name)?.value as T;
}

function replace(resolved: Resolved, name: string, value: unknown): void {
  resolved.set(name, { value, source: resolved.get(name)?.source ?? '' });
}

function failAt(resolved: Resolved, name: string, allowed: string): never {
  return fail(name, resolved.get(name)?.source ?? '', get(resolved, name), allowed);
}

/**
 * Freezes the configuration and its nested groups of settings. It is not a deep freeze, because the user's logger must
 * stay mutable, and members and addresses are frozen already.
 */
function freeze<T extends Config | NodeConfig>(config: T): Readonly<T> {
  if ('tls' in config && config.tls !== undefined) Object.freeze(config.tls);
  if ('client' in config) Object.freeze(config.client);
  if ('listen' in config) Object.freeze(config.listen);
  return Object.freeze(config);
}

/** The metadata files of a node, of an in-process cluster and of a restored backup. */
const IDENTITY_FILES = ['node.json', 'cluster.json', 'restored.json'];

/**
 * Returns the shard count stored in a data directory, which is the default if `shards` is not set. Returns undefined if
 * no metadata file is readable. Damaged metadata is reported later, when the directory is opened.
 */
export function storedShards(directory: string): number | undefined {
  // A replica's folder that becomes a node has the count among the settings of its cluster.
  return storedCount(directory, 'shards') ?? storedMetadata(directory, ['identity.json'])?.shape?.shards;
}

/** Returns the number of members that a node's directory records, if they have changed since the first start. */
export function storedMemberCount(directory: string): number | undefined {
  return storedMetadata(directory, ['node.json'])?.members?.members?.length;
}

function storedCount(directory: string, field: 'shards' | 'logs'): number | undefined {
  const counts = IDENTITY_FILES.map((name) => storedMetadata(directory, [name])?.[field]);
  return counts.find(Number.isSafeInteger);
}

interface StoredMetadata {
  shards?: number;
  logs?: number;
  payloadBytesMax?: number;
  shape?: StoredMetadata;
  members?: { members?: readonly unknown[] };
}

/** Returns the contents of the first of these files that is readable. */
function storedMetadata(directory: string, names: readonly string[]): StoredMetadata | undefined {
  for (const name of names) {
    try {
      return JSON.parse(readFileSync(join(directory, name), 'utf8')) ?? undefined;
    } catch {
      // reason: it is normal for a metadata file to be missing, because most directories have at most one of them.
    }
  }
  return undefined;
}

const TLS_FILES = ['tls.ca', 'tls.cert', 'tls.key'];

/**
 * Fills in placeholders for the settings that differ per node, so that a configuration file shared by all nodes can be
 * validated on its own. Returns the names of the missing settings.
 */
export function fillPerNode(resolved: Resolved): string[] {
  const missing: string[] = [];
  const given = (name: string): unknown => resolved.get(name)?.value;
  const standIn = (name: string, value: unknown): void => {
    if (!resolved.has(name) || given(name) !== undefined) return;
    resolved.set(name, { value, source: 'default' });
    missing.push(name);
  };
  standIn('members', [{ id: given('id') ?? 1, host: '127.0.0.1', port: 1 }]);
  const members = given('members') as readonly Member[] | undefined;
  if (members !== undefined && given('id') === undefined) refuseUnspecified(resolved, members, undefined);
  standIn('id', members?.[0]?.id);
  if (given('durability') !== 'memory') standIn('directory', '.');
  if (TLS_FILES.some((name) => given(name) !== undefined)) for (const name of TLS_FILES) standIn(name, '.');
  return missing;
}

/**
 * Rejects wildcard addresses such as 0.0.0.0 in `members`, because a node that connects to such an address reaches
 * itself instead of its peer. The entry of the local node, whose id is `self`, is exempt, because that node only
 * listens on it.
 */
export function refuseUnspecified(resolved: Resolved, members: readonly Member[], self: number | undefined): void {
  const member = members.length < 2 ? undefined : members.find(({ id, host }) => id !== self && isUnspecified(host));
  if (member === undefined) return;
  const source = resolved.get('members')?.source ?? '';
  fail(
    'members',
    source,
    `${member.id}@${member.host}`,
    'an address at which other nodes can reach that node; use the listen setting for a wildcard address',
  );
}
