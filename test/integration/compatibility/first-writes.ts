/**
 * No caller prepares a shard's store, so the rules and the calendar must precede its first command. Here each kind of caller,
 * at a node of each release, makes the first write to a shard that has just got a leader of each release. A watch that began
 * on the unused shard must see the write, and a deletion that a raw command makes at an earlier node.
 *
 *   three earlier nodes ─▶ upgrade 1 and 2 ─▶ first writes ─▶ 2 returns ─▶ compare ─▶ upgrade all ─▶ first writes ─▶ compare
 */
import { deepEqual, equal, ok } from 'node:assert/strict';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { LATEST_LEVEL } from '../../../src/base/rules.ts';
import { HttpClient } from '../../../src/client/http-client.ts';
import { kv, type SynodError } from '../../../src/index.ts';
import { readInfo } from '../../../src/wire/kv/decode.ts';
import { encodeInfo } from '../../../src/wire/kv/encode.ts';
import { KV_VERSION_LATEST, sidecarPrefix } from '../../../src/wire/kv/layout.ts';
import { freePorts } from '../../support/node-process.ts';
import { exchange, pipeline } from '../../support/redis-endpoint.ts';
import { until } from '../../support/until.ts';
import { THIS_CHECKOUT } from './concurrent-stage.ts';
import { callEncoded } from './encoded-call.ts';
import { DIVERGENCE, loadRelease, type ReleaseApi } from './release-api.ts';
import { machineFor } from './rolling-upgrade-machine.ts';
import type { Kind } from './stored-orders.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: the types belong to another release
type Any = any;

const SHARDS = 40;
const [UPGRADED, RETURNING, EARLIER] = [1, 2, 3];
const LOOK_MS = 50;
const HOUR_MS = 3_600_000;
const TIMEOUT_MS = 120_000;

/** Gives `key` an hour to live, by a date, in the first write of its shard. */
type Write = (key: string, id: number) => Promise<unknown>;

class MixedNodes implements AsyncDisposable {
  readonly nodes = new Map<number, Any>();
  readonly apis = new Map<number, ReleaseApi>();
  readonly warnings: string[] = [];
  readonly #ports: number[];
  readonly #directory: string;
  readonly #machine: Kind | undefined;

  constructor(ports: number[], directory: string, machine: Kind | undefined) {
    this.#ports = ports;
    this.#directory = directory;
    this.#machine = machine;
  }

  urlOf = (id: number): string => `http://127.0.0.1:${this.#ports[2 + id]}`;
  redisPortOf = (id: number): number => this.#ports[5 + id];

  /** Starts or restarts the nodes with a release, all at once. */
  async start(checkout: string, ...ids: number[]): Promise<void> {
    const api = await loadRelease(checkout);
    const warn = (_fields: object, text: string): void => void this.warnings.push(text);
    const program = join(checkout, 'dist/src/cli/main.js');
    const open = async (id: number): Promise<void> => {
      await this.nodes.get(id)?.close();
      const node = await api.openNode({
        ...{ id, members: [1, 2, 3].map((member) => `${member}@127.0.0.1:${this.#ports[member - 1]}`) },
        ...{ directory: join(this.#directory, `${id}`), bootstrap: !this.nodes.has(id), shards: SHARDS, workers: 1 },
        client: { listen: new URL(this.urlOf(id)).host },
        resp: { listen: `127.0.0.1:${this.redisPortOf(id)}` },
        ...{ spinUs: 0, timeoutMs: TIMEOUT_MS, logger: { debug() {}, info() {}, warn, error: warn } },
        ...(this.#machine && { machine: machineFor(program, this.#directory, this.#machine) }),
      } as Any);
      this.nodes.set(id, node);
      this.apis.set(id, api);
    };
    await Promise.all(ids.map(open));
    for (const node of this.nodes.values()) await node.ready();
  }

  #marked(payload: Uint8Array): Uint8Array {
    return this.#machine === undefined ? payload : Buffer.concat([sidecarPrefix(), payload]);
  }

  async proposeRaw(id: number, key: string, command: Uint8Array): Promise<void> {
    const client = new HttpClient({ urls: [new URL(this.urlOf(id))], timeoutMs: TIMEOUT_MS, tls: {} });
    await callEncoded(client, '/propose', { key, shards: SHARDS }, this.#marked(command)).finally(() => client.close());
  }

  /** Asks one replica. */
  async inspect(id: number, shard: number, query: Uint8Array): Promise<Uint8Array> {
    return (await this.nodes.get(id).inspect(shard, this.#marked(query))).reply;
  }

  /** Gives the shard a new leader, also if that node leads it already. */
  async elect(shard: number, id: number): Promise<void> {
    for (const next of [RETURNING, id])
      await until(async () => {
        const leaders = [...this.nodes.values()].map((node) => node.status().shards[shard].leader);
        try {
          if (leaders[0] !== next) this.nodes.get(leaders[0])?.transferLeadership(shard, next);
        } catch (error) {
          equal((error as SynodError).code, 'ERR_SYNOD_NO_LEADER');
        }
        return leaders.every((leader) => leader === next) || (await delay(LOOK_MS, false));
      });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.nodes.values()].map((node) => node.close()));
  }
}

function writesOf(cluster: MixedNodes, earlier: ReleaseApi, machine: Kind | undefined): Record<string, Write> {
  const put = (store: Any, key: string): Promise<unknown> =>
    store.put(key, key, { expiresAt: new Date(Date.now() + HOUR_MS) });
  const embedded: Write = (key, id) => put(cluster.apis.get(id)?.kv(cluster.nodes.get(id)), key);
  async function remote(api: ReleaseApi, key: string, id: number): Promise<void> {
    await using client = api.openClient({ url: cluster.urlOf(id), timeoutMs: TIMEOUT_MS });
    await put(api.kv(client), key);
  }
  return {
    store: embedded,
    'client of its release': (key, id) => remote(cluster.apis.get(id) as ReleaseApi, key, id),
    'earlier client': (key, id) => remote(earlier, key, id),
    async Redis(key, id) {
      const command = ['SET', key, key, 'PXAT', `${Date.now() + HOUR_MS}`];
      equal(await exchange(cluster.redisPortOf(id), pipeline(command)), '+OK\r\n+OK\r\n');
    },
    ...(machine && {
      async machine(key, id) {
        const node = cluster.nodes.get(id);
        const order = () => node.propose(key, { euros: 1, timer: 'soon', afterMs: 1 }, { id: key });
        deepEqual([await order(), await order()], [1, 1]);
        await until(async () => (await node.read(key, null)).fired.length === 1);
        await embedded(key, id);
      },
    }),
  };
}

/** Requires that every replica has the keys with their dates, under the same revisions. */
async function compare(cluster: MixedNodes, keys: readonly string[]): Promise<void> {
  for (const key of keys) {
    const stored: unknown[] = [];
    for (const [id, node] of cluster.nodes) {
      const store = (cluster.apis.get(id) as ReleaseApi).kv(node);
      const ttlMs = Number(await store.ttl(key));
      ok(ttlMs > HOUR_MS / 2 && ttlMs <= HOUR_MS + 5000, `${key} has ${ttlMs} ms to live at node ${id}`);
      const shard = node.shardOf(key);
      const ask = async () => kv.decodeReply(await cluster.inspect(id, shard, kv.get(key)));
      await until(async () => (await ask()).status === 'ok');
      stored.push([await ask(), readInfo(await cluster.inspect(id, shard, encodeInfo())).version]);
    }
    deepEqual(stored, Array(3).fill([(stored[0] as unknown[])[0], KV_VERSION_LATEST]), key);
  }
  deepEqual(
    cluster.warnings.filter((text) => DIVERGENCE.test(text)),
    [],
  );
}

/** Throws at the first fault, and otherwise resolves with a summary. */
export async function checkFirstWrites(
  checkout: string,
  directory: string,
  machine: Kind | undefined,
): Promise<string> {
  await using cluster = new MixedNodes(await freePorts(9), directory, machine);
  await cluster.start(checkout, UPGRADED, RETURNING, EARLIER);
  for (const id of [UPGRADED, RETURNING]) await cluster.start(THIS_CHECKOUT, id);
  const [earlier, present] = [await loadRelease(checkout), await loadRelease(THIS_CHECKOUT)];
  const node = cluster.nodes.get(UPGRADED);
  await using oldClient = earlier.openClient({ url: cluster.urlOf(UPGRADED) });
  await using newClient = present.openClient({ url: cluster.urlOf(UPGRADED) });
  const stores = [present.kv(node), earlier.kv(oldClient), present.kv(newClient)];
  const keys: string[] = [];
  async function writeFirst(name: string, write: Write, at: number, leader: number): Promise<void> {
    const shard = keys.length;
    let key = '';
    for (let n = 0; key === '' || node.shardOf(key) !== shard; n++) key = `${name} at ${at} under ${leader}/${n}`;
    await cluster.elect(shard, leader);
    equal(readInfo(await cluster.inspect(UPGRADED, shard, encodeInfo())).revision, 0, key);
    await write(key, at);
    keys.push(key);
  }

  const plain = writesOf(cluster, earlier, machine);
  const watched = stores.map((store, index): [string, Write] => [
    `watch ${index}`,
    async (key, id) => {
      const signal = AbortSignal.timeout(TIMEOUT_MS);
      const changes = store.watch({ key }, { initial: true, signal })[Symbol.asyncIterator]();
      const types = [(await changes.next()).value.type, (await changes.next()).value.type];
      const first = changes.next();
      for (const command of [kv.put(key, 'raw'), kv.delete(key)]) await cluster.proposeRaw(id, key, command);
      await plain['store'](key, id);
      types.push((await first).value.type);
      for await (const { type } of { [Symbol.asyncIterator]: () => changes }) if (types.push(type) === 5) break;
      deepEqual(types, ['reset', 'ready', 'put', 'delete', 'put'], key);
    },
  ]);
  for (const leader of [UPGRADED, EARLIER]) {
    for (const [name, write] of Object.entries(plain))
      for (const at of [UPGRADED, EARLIER]) await writeFirst(name, write, at, leader);
    for (const [name, write] of watched) await writeFirst(name, write, EARLIER, leader);
  }
  const beside = keys.length;
  await cluster.start(checkout, RETURNING);
  await compare(cluster, keys);

  for (const id of [RETURNING, EARLIER]) await cluster.start(THIS_CHECKOUT, id);
  await until(() => node.rollout.rules.applied >= LATEST_LEVEL);
  for (const [name, write] of [...Object.entries(plain), ...watched]) await writeFirst(name, write, EARLIER, UPGRADED);
  await compare(cluster, keys);
  return `${beside} shards had their first write beside the earlier build, and ${keys.length - beside} after it`;
}
