/** Options become a complete, frozen Config, or an error that names path, value and range. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SynodError } from '../../../src/base/errors.ts';
import { layerOfObject, type Resolved, resolveSettings } from '../../../src/config/resolve.ts';
import type { ClusterOptions, NodeOptions } from '../../../src/config/types.ts';
import {
  CLUSTER_SETTINGS,
  fillPerNode,
  NODE_SETTINGS,
  nodeConfig,
  storedShards,
  validateNodeOptions,
  validateOptions,
} from '../../../src/config/validate.ts';
import { usableCores } from '../../../src/platform/cores.ts';

const test = suite('config/validate');

const NODE: NodeOptions = { id: 1, members: '1@127.0.0.1:7101,2@127.0.0.1:7102,3@127.0.0.1:7103', directory: '/d' };

/** The message of the ERR_SYNOD_CONFIG that `options` must cause. */
function refusal(options: unknown): string {
  try {
    validateOptions(options as ClusterOptions);
  } catch (error) {
    assert.instance(error, SynodError);
    assert.is((error as SynodError).code, 'ERR_SYNOD_CONFIG');
    return (error as SynodError).message;
  }
  throw new Error('the options were taken');
}

test('only the directory is required, and the result is frozen', () => {
  const config = validateOptions({ directory: '/data' });
  assert.is(config.replicas, 3);
  assert.is(config.shards, 1);
  assert.is(config.machine, 'kv');
  assert.is(config.durability, 'auto');
  assert.throws(() => {
    (config as { replicas: number }).replicas = 5;
  }, TypeError);
});

test('leaseMs defaults to half the election timeout', () => {
  assert.is(validateOptions({ directory: '/data' }).leaseMs, 200);
  assert.is(validateOptions({ directory: '/data', electionTimeoutTicks: 30, tickMs: 3 }).leaseMs, 45);
  assert.is(validateOptions({ directory: '/data', leaseMs: 0 }).leaseMs, 0);
  assert.throws(() => validateOptions({ directory: '/data', leaseMs: -1 }), /leaseMs/);
  assert.throws(() => validateOptions({ directory: '/data', clockDriftPpm: 1e6 }), /clockDriftPpm/);
});

test('every setting is present in the result under its name, with its default', () => {
  const config = validateOptions({ directory: '/data' }) as unknown as Record<string, unknown>;
  const drawn = ['directory', 'seed', 'shards', 'workers', 'leaseMs', 'laneBytes'];
  for (const { name, default: preset } of CLUSTER_SETTINGS) {
    assert.ok(name in config, name);
    if (!drawn.includes(name)) assert.is(config[name], preset, name);
  }
  assert.equal(Object.keys(config), [...CLUSTER_SETTINGS.map(({ name }) => name), 'chosenWorkers', 'chosenShards']);
});

test('automatic workers follow the cores for a new directory or count, and otherwise the logs', () => {
  const cores = usableCores();
  const user = { machine: './ledger.mjs', memoryBytesMax: 0 };
  assert.is(validateOptions({ directory: '/d' }).workers, 1);
  assert.is(validateOptions({ directory: '/d', ...user, replicas: 1, shards: 2 }).workers, cores > 2 ? 2 : 1);
  assert.is(validateNodeOptions({ ...NODE, ...user, shards: 2 }).workers, cores >= 4 ? 2 : 1);
  assert.is(validateNodeOptions({ ...NODE, ...user, memoryBytesMax: '256 MiB' }).workers, 1);
  const directory = mkdtempSync(join(tmpdir(), 'synod-workers-'));
  const stored = { ...NODE, ...user, directory, reshard: true };
  writeFileSync(join(directory, 'node.json'), JSON.stringify({ shards: 4, logs: 1 }));
  assert.is(validateNodeOptions(stored).workers, 1);
  assert.is(validateNodeOptions({ ...stored, shards: 2 }).workers, cores >= 4 ? 2 : 1);
  writeFileSync(join(directory, 'node.json'), JSON.stringify({ shards: 4, logs: 2 }));
  assert.is(validateNodeOptions({ ...NODE, directory }).workers, Math.min(2, cores));
  rmSync(directory, { recursive: true });
  assert.is(validateNodeOptions({ ...NODE, workers: 3 }).workers, 3);
});

test('given values win over defaults; undefined counts as not given', () => {
  const config = validateOptions({ directory: '/d', replicas: 5, workers: 3, shards: undefined, seed: 7 });
  assert.is(config.replicas, 5);
  assert.is(config.workers, 3);
  assert.is(config.shards, 3);
  assert.is(config.seed, 7);
});

test('the seed is random by default', () => {
  const seeds = new Set(Array.from({ length: 8 }, () => validateOptions({ directory: '/d' }).seed));
  assert.ok(seeds.size > 1);
  for (const seed of seeds) assert.ok(Number.isInteger(seed) && seed >= 0 && seed < 2 ** 32);
});

test('a machine may be a URL', () => {
  assert.is(validateOptions({ directory: '/d', machine: new URL('file:///m.js') }).machine, 'file:///m.js');
});

test('only an in-memory cluster may omit the directory', () => {
  assert.match(refusal({}), /^directory: missing; expected a path/);
  assert.is(validateOptions({ durability: 'memory' }).directory, undefined);
});

test('an unknown option is named, with a suggestion if only its case is wrong', () => {
  assert.match(refusal({ directory: '/d', shard: 4 }), /^shard: unknown option; did you mean shards\?$/);
  assert.match(refusal({ directory: '/d', colour: 4 }), /^colour: unknown option; the options are directory, replicas/);
  assert.match(refusal({ directory: '/d', Shards: 4 }), /^Shards: unknown option; did you mean shards\?$/);
});

test('the error for an invalid value names the setting, the value and the range', () => {
  const cases: [object, RegExp][] = [
    [{ replicas: 2 }, /^replicas: 2 is invalid; expected an odd number, 1 to 15$/],
    [{ replicas: 17 }, /^replicas: 17 .* an odd number, 1 to 15$/],
    [{ shards: 0 }, /^shards: 0 .* 1 to 16384$/],
    [{ shards: 1.5 }, /^shards: 1.5 /],
    [{ shards: '4' }, /^shards: "4" /],
    [{ shards: Number.NaN }, /^shards: /],
    [{ workers: 'all' }, /^workers: "all" .* or 'auto'$/],
    [{ machine: '' }, /^machine: "" /],
    [{ durability: 'disk' }, /^durability: "disk" .* auto, dax, direct, buffered, fs, memory$/],
    [{ payloadBytesMax: 2 ** 20 + 1 }, /^payloadBytesMax: 1048577 .* 64 to 1048576, in bytes/],
    [{ laneBytes: 100_000 }, /^laneBytes: 100000 .* a power of two/],
    [{ memoryLogBytes: 2 ** 24 }, /^memoryLogBytes: 16777216 .* 33554432 to /],
    [{ memoryLogBytes: 2 ** 25 + 1 }, /a multiple of 16777216/],
    [{ native: true }, /^native: true .* auto, required, off$/],
    [{ logger: { info() {} } }, /^logger: \[object Object\] .* debug, info, warn and error$/],
    [{ timeoutMs: -1 }, /^timeoutMs: -1 /],
    [{ directory: new Map() }, /^directory: \[object Map\] /],
  ];
  for (const [options, pattern] of cases) assert.match(refusal({ directory: '/d', ...options }), pattern);
  assert.match(refusal(null), /^options: missing; expected an object$/);
});

test('the election timeout must span several heartbeats', () => {
  assert.match(refusal({ directory: '/d', heartbeatTicks: 10 }), /^electionTimeoutTicks: 40 .* more than 4 times/);
  assert.is(validateOptions({ directory: '/d', heartbeatTicks: 9 }).heartbeatTicks, 9);
});

test('a lane must hold two commands of the maximum size: the default grows, and a smaller value is rejected', () => {
  assert.is(validateOptions({ directory: '/d', payloadBytesMax: 2 ** 20 }).laneBytes, 2 ** 22);
  assert.is(validateOptions({ directory: '/d', payloadBytesMax: 2 ** 19 - 16 }).laneBytes, 2 ** 20);
  const message = refusal({ directory: '/d', payloadBytesMax: 2 ** 19 - 15, laneBytes: 2 ** 20 });
  assert.match(message, /^laneBytes: 1048576 .* at least 2097152 with payloadBytesMax 524273$/);
});

test('a logger with the four methods is accepted unchanged', () => {
  const logger = { debug() {}, info() {}, warn() {}, error() {} };
  assert.is(validateOptions({ directory: '/d', logger }).logger, logger);
});

test('inherited properties are ignored, and a key that would pollute the prototype is unknown', () => {
  const inherited = Object.create({ shards: 7 }) as ClusterOptions;
  inherited.directory = '/d';
  assert.is(validateOptions(inherited).shards, 1);
  const hostile = JSON.parse('{ "directory": "/d", "__proto__": { "shards": 7 } }');
  assert.match(refusal(hostile), /^__proto__: unknown option/);
  assert.match(refusal({ directory: '/d', constructor: 1 }), /^constructor: unknown option/);
  assert.is(({} as Record<string, unknown>)['shards'], undefined);
});

test('a cluster rejects node settings, and a node rejects cluster settings', () => {
  assert.match(refusal({ directory: '/d', members: '1@h:1' }), /^members: unknown option/);
  assert.match(nodeRefusal({ replicas: 3 }), /^replicas: unknown option/);
});

// --- nodes ---

/** The message of the ERR_SYNOD_CONFIG that these options of a node must cause. */
function nodeRefusal(options: object): string {
  try {
    validateNodeOptions({ ...NODE, ...options } as NodeOptions);
  } catch (error) {
    assert.is((error as SynodError).code, 'ERR_SYNOD_CONFIG');
    return (error as SynodError).message;
  }
  throw new Error('the options were taken');
}

test('a node listens on its own member address and has no client endpoint by default', () => {
  const config = validateNodeOptions(NODE);
  assert.is(config.id, 1);
  assert.equal(config.members[2], { id: 3, host: '127.0.0.1', port: 7103 });
  assert.equal(config.listen, { host: '127.0.0.1', port: 7101 });
  assert.equal(config.client, { listen: undefined, insecure: false, streamsMax: 1024 });
  assert.is(config.tls, undefined);
  assert.is(config.bootstrap, false);
  assert.equal(config.resp, { listen: undefined, connectionsMax: 10_000 });
  assert.match(nodeRefusal({ resp: { listen: '0.0.0.0:6379' } }), /^resp.listen.*TLS is off/);
  const plain = NODE_SETTINGS.filter(({ name }) => !name.includes('.')).map(({ name }) => name);
  assert.equal(Object.keys(config).sort(), [...plain, 'client', 'resp', 'chosenWorkers', 'chosenShards'].sort());
});

test('the settings of a node are deeply frozen', () => {
  const tls = { ca: 'ca.pem', cert: 'cert.pem', key: 'key.pem' };
  const config = validateNodeOptions({ ...NODE, tls, client: { listen: 7201 } });
  for (const part of [config, config.members, config.members[0], config.listen, config.tls, config.client]) {
    assert.ok(Object.isFrozen(part));
  }
  assert.ok(Object.isFrozen(config.client.listen));
  assert.not(Object.isFrozen(tls));
});

test('a node must be one of its members', () => {
  assert.match(nodeRefusal({ id: 4 }), /^id: 4 is invalid; expected the id of one of the members: 1, 2, 3$/);
  assert.match(nodeRefusal({ id: undefined }), /^id: missing/);
  assert.match(nodeRefusal({ members: undefined }), /^members: missing; expected every node/);
});

test('unencrypted peer traffic beyond loopback requires insecure', () => {
  const members = '1@10.0.0.1:7101,2@10.0.0.2:7101,3@10.0.0.3:7101';
  assert.match(
    nodeRefusal({ members }),
    /^members: "1@10.0.0.1:7101" .* loopback address, because TLS is off.*insecure: true/,
  );
  assert.match(nodeRefusal({ listen: '0.0.0.0:7101' }), /^listen: "0.0.0.0" /);
  assert.is(validateNodeOptions({ ...NODE, members, insecure: true }).insecure, true);
  const tls = { ca: 'a', cert: 'b', key: 'c' };
  assert.equal(validateNodeOptions({ ...NODE, members, tls }).tls, tls);
});

test('a client endpoint beyond loopback requires tls or client.insecure', () => {
  const client = { listen: '0.0.0.0:7201' };
  assert.match(nodeRefusal({ client }), /^client.listen: "0.0.0.0" .*client.insecure: true/);
  assert.match(nodeRefusal({ client, insecure: true }), /^client.listen: /);
  assert.is(validateNodeOptions({ ...NODE, client: { ...client, insecure: true } }).client.listen?.host, '0.0.0.0');
  assert.is(validateNodeOptions({ ...NODE, client: { listen: 'off' } }).client.listen, undefined);
});

test('tls requires ca, cert and key together', () => {
  assert.match(nodeRefusal({ tls: { ca: 'a' } }), /^tls.cert: missing.* ca, cert and key together$/);
  assert.match(nodeRefusal({ tls: 'on' }), /^tls: "on" is invalid; expected an object with ca, cert, key, revoked$/);
  assert.match(nodeRefusal({ tls: { crt: 'a' } }), /^tls.crt: unknown option; did you mean tls.cert\?$/);
});

test('shards defaults to the count in the directory, and an explicit count is kept', () => {
  const directory = mkdtempSync(join(tmpdir(), 'synod-shards-'));
  const node = { id: 1, members: '1@127.0.0.1:7101', directory };
  try {
    assert.is(storedShards(directory), undefined);
    assert.is(validateOptions({ directory }).shards, 1);
    writeFileSync(join(directory, 'restored.json'), '{"shards":7}');
    assert.is(validateOptions({ directory }).shards, 7);
    assert.is(validateNodeOptions(node).shards, 7);
    assert.is(validateNodeOptions({ ...node, shards: 4 }).shards, 4);
    writeFileSync(join(directory, 'node.json'), 'half a fi');
    assert.is(storedShards(directory), 7);
  } finally {
    rmSync(directory, { recursive: true });
  }
});

const MEMBERS = '1@10.0.0.1:7101,2@10.0.0.2:7101,3@10.0.0.3:7101';

function resolved(options: object, settings = NODE_SETTINGS): Resolved {
  return resolveSettings(settings, [layerOfObject(settings, options, () => '')]);
}

/** Returns the missing settings, and asserts that all others are valid. */
function missing(options: object): string[] {
  const values = resolved(options);
  const names = fillPerNode(values);
  nodeConfig(values);
  return names;
}

test('a shared configuration is validated, and the settings that each node must add are named', () => {
  assert.equal(missing({ members: MEMBERS, tls: { ca: 'ca.pem' } }), ['id', 'directory', 'tls.cert', 'tls.key']);
  assert.equal(missing({ members: '1@127.0.0.1:7101', id: 1, durability: 'memory' }), []);
  assert.equal(missing({ shards: 8, id: 7 }), ['members', 'directory']);
  assert.throws(() => missing({ members: MEMBERS }), /^members: .*TLS is off/);
  assert.equal(fillPerNode(resolved({}, CLUSTER_SETTINGS)), ['directory']);
});

test('a wildcard address is rejected for another member', () => {
  for (const host of ['0.0.0.0', '[::]', '[0:0::0]', '[::ffff:0.0.0.0]', '0']) {
    const members = `1@10.0.0.1:7101,2@${host}:7101`;
    const node = { members, directory: 'd', insecure: true };
    assert.throws(
      () => nodeConfig(resolved({ ...node, id: 1 })),
      /^members: "2@.* at which other nodes can reach that node/,
    );
    assert.is(nodeConfig(resolved({ ...node, id: 2 })).id, 2, 'where it listens is its own matter');
    assert.throws(() => missing({ members, insecure: true }), /at which other nodes can reach/);
  }
  nodeConfig(resolved({ members: '1@0.0.0.0:7101', id: 1, directory: 'd', insecure: true }));
});

test.run();
