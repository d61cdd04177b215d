/**
 * Restarts three nodes of an earlier build one by one with this build, while clients write. Each key is written once, so
 * every acknowledged key must exist at every node in the end. Meanwhile a client of the earlier release follows a watch,
 * and Redis clients write. From the first upgraded node on, clients of both releases share recipes and a machine.
 *
 *   three old nodes ─▶ load ─▶ for each: stop, start this build, wait until it serves ─▶ check all keys on all nodes
 *
 * One node is killed and returns to the earlier build before the last is upgraded. If that build has the same rules, all nodes then
 * return to it under the same load, one of them after a kill. Otherwise it must be refused.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { LATEST_LEVEL } from '../../../src/base/rules.ts';
import { HttpClient } from '../../../src/client/http-client.ts';
import { kv } from '../../../src/client/index.ts';
import { sidecarPrefix } from '../../../src/wire/kv/layout.ts';
import { FaultProxy } from '../../support/fault-proxy.ts';
import type { Form } from '../../support/habits-13.ts';
import { freePorts } from '../../support/node-process.ts';
import { until } from '../../support/until.ts';
import { callEncoded } from './encoded-call.ts';
import { DIVERGENCE, latestRulesOf, type ReleaseApi, THIS_RELEASE } from './release-api.ts';
import { machineFor, startMachineLoad } from './rolling-upgrade-machine.ts';
import { MixedRecipes } from './rolling-upgrade-recipes.ts';
import { startRedisLoad } from './rolling-upgrade-redis.ts';
import type { Kind } from './stored-orders.ts';

const HERE = fileURLToPath(new URL('../../../src/cli/main.js', import.meta.url));
const IDS = [1, 2, 3] as const;
const WRITERS = 8;
/** Per node. With many more, this process can fall seconds behind on a busy host, and its own requests then time out. */
const READERS = 4;
const SHARDS = 4;
const TIMEOUT_MS = 5000;
const LOOK_MS = 50;
const START_MS_MAX = 120_000;
/** How long the load runs before the first restart and after each one. */
const SETTLED_MS = 2000;
/** Log lines that tell nothing about the upgrade: information, stack frames, and the advice at each start of a Redis port. */
const NOISE = /^(info: |\s+at |warning: Redis clients: )/;

interface Restart {
  id: number;
  isReturn?: boolean;
  signal?: NodeJS.Signals;
}

/** The clients of this release use only the node that is upgraded first. */
const FIRST_ID = 2;
/** A kill makes the earlier build replay a log that this one has written, and not only load its snapshot. */
const UPGRADE: readonly Restart[] = [{ id: 1 }, { id: 1, isReturn: true, signal: 'SIGKILL' }, { id: 1 }, { id: 3 }];
const RETURN: readonly Restart[] = [
  { id: 1, isReturn: true },
  { id: 2, isReturn: true, signal: 'SIGKILL' },
  { id: 3, isReturn: true },
];

export interface UpgradeOptions {
  /** `main.js` of the earlier build. */
  earlier: string;
  earlierApi: ReleaseApi;
  directory: string;
  /** The kind of user's machine that the nodes run beside the store, if any. */
  machine?: Kind | Form | undefined;
  /** The round trip between the nodes. If it is 0, they are connected directly. */
  roundTripMs?: number;
  onStep(text: string): void;
}

export interface UpgradeReport {
  acknowledged: number;
  /** The longest time without any acknowledgement. */
  silentMs: number;
  /** The acknowledged writes that are missing or wrong, and the nodes' reports of differing replicas. */
  lost: string[];
  /** The violations that the clients of the recipes observed. */
  recipeFaults: string[];
}

export async function upgradeUnderLoad(options: UpgradeOptions): Promise<UpgradeReport> {
  const { earlier, earlierApi, directory, machine, roundTripMs = 0, onStep } = options;
  const said: string[] = [];
  const ports = await freePorts(2 * IDS.length);
  const redisPorts = await freePorts(IDS.length);
  const proxies = roundTripMs === 0 ? [] : await Promise.all(IDS.map((id) => FaultProxy.open(ports[id - 1])));
  await using _proxies = {
    [Symbol.asyncDispose]: async () => void (await Promise.all(proxies.map((one) => one.close()))),
  };
  for (const { forward, back } of proxies) forward.delayMs = back.delayMs = roundTripMs / 2;
  const members = IDS.map((id) => `${id}@127.0.0.1:${proxies[id - 1]?.port ?? ports[id - 1]}`).join();
  const urls = IDS.map((id) => new URL(`http://127.0.0.1:${ports[IDS.length + id - 1]}`));
  const nodes: ChildProcess[] = [];
  const start = (id: number, program: string, firstStart = '--bootstrap'): void => {
    const place = ['--id', `${id}`, '--members', members, '--directory', join(directory, `${id}`), firstStart];
    place.push('--shards', `${SHARDS}`, '--resp-listen', `${redisPorts[id - 1]}`);
    if (roundTripMs > 0) place.push('--listen', `127.0.0.1:${ports[id - 1]}`, '--transport', 'tcp');
    if (machine !== undefined) place.push('--machine', machineFor(program, directory, machine));
    const child = spawn(process.execPath, [program, 'node', ...place, '--client-listen', `${urls[id - 1]?.port}`], {
      stdio: ['ignore', 'ignore', 'pipe'],
    });
    createInterface({ input: child.stderr }).on('line', (line) => {
      if (NOISE.test(line)) return;
      said.push(`node ${id}: ${line}`);
      onStep(`  node ${id}: ${line}`);
    });
    nodes[id - 1] = child;
  };
  const stop = (id: number): Promise<void> => terminate(nodes[id - 1]);
  for (const id of IDS) start(id, earlier);
  await using _nodes = { [Symbol.asyncDispose]: async () => void (await Promise.all(IDS.map(stop))) };
  for (const url of urls) await served(url);
  onStep('three nodes of the earlier build serve');
  const mark = machine === undefined ? new Uint8Array() : sidecarPrefix();
  const load = new Load(urls, mark);
  const [counter, redis] = [startCounter(earlierApi, urls), startRedisLoad(redisPorts)];
  const restart = async ({ id, isReturn, signal }: Restart): Promise<void> => {
    await delay(SETTLED_MS);
    await terminate(nodes[id - 1], signal);
    start(id, isReturn ? earlier : HERE);
    await served(urls[id - 1] as URL);
    onStep(
      `node ${id} ${isReturn ? 'has returned' : 'is upgraded'}; ${load.acknowledged.length} commands acknowledged`,
    );
  };
  await restart({ id: FIRST_ID });
  const sides = [
    { api: earlierApi, urls },
    { api: THIS_RELEASE, urls: [urls[FIRST_ID - 1]] },
  ];
  const orders = machine && startMachineLoad(machine, sides, urls);
  const recipes = new MixedRecipes(sides);
  await recipes.start();
  const canReturn = (await latestRulesOf(join(earlier, '../../../..'))) >= LATEST_LEVEL;
  for (const step of canReturn ? [...UPGRADE, ...RETURN] : UPGRADE) {
    await restart(step);
    onStep(`  ${await recipes.nextPhase()}`);
  }
  await delay(SETTLED_MS);
  await load.end();
  const recipeFaults = await recipes.end();
  const others = await Promise.all([counter(onStep), redis(onStep), orders?.(onStep) ?? []]);
  const lost = [...(await Promise.all(urls.map((url) => missingAt(url, load.acknowledged, mark)))), ...others].flat();
  lost.push(...said.filter((line) => DIVERGENCE.test(line)));
  const report = { acknowledged: load.acknowledged.length, silentMs: Math.round(load.silentMs), lost, recipeFaults };
  if (canReturn) return report;
  // Node 1 is at one end of its links, and node 3 at the other.
  const id = machine === undefined ? 1 : 3;
  await stop(id);
  start(id, earlier);
  await until(() => nodes[id - 1].exitCode !== null && said.some((line) => line.includes('node.json has format')));
  rmSync(join(directory, `${id}`), { recursive: true });
  start(id, earlier, '--lost-replicas=rejoin');
  const hasRefused = (by: number): boolean =>
    said.some((line) => line.startsWith(`node ${by}:`) && line.includes('upgrade that node'));
  await until(() => IDS.every((by) => by === id || hasRefused(by)));
  onStep('the earlier build is refused at its start, and with an empty directory at the handshake');
  return report;
}

async function terminate(child: ChildProcess, signal: NodeJS.Signals = 'SIGTERM'): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const gone = once(child, 'exit');
  child.kill(signal);
  await gone;
}

/** Increments and watches a key through `synod/client`. Returns a function that stops it and lists what went wrong. */
function startCounter(api: ReleaseApi, urls: readonly URL[]): (onStep: (text: string) => void) => Promise<string[]> {
  const client = api.openClient({ url: urls, timeoutMs: 6 * TIMEOUT_MS });
  const store = api.kv(client);
  const changes = store.watch('counter')[Symbol.asyncIterator]();
  let [count, isOver] = [0, false];
  const run = async (): Promise<string[]> => {
    while (!isOver) {
      const [sum, change] = await Promise.all([store.increment('counter'), changes.next()]);
      if (sum !== ++count || change.value.value !== `${count}`) return [`increment ${count} gave ${sum}`];
    }
    return [];
  };
  const problems = run().catch((error) => [`synod/client failed: ${error}`]);
  return async (onStep) => {
    isOver = true;
    await problems;
    await changes.return?.();
    await client.close();
    onStep(`synod/client made and watched ${count} increments`);
    return problems;
  };
}

/** Resolves once every shard accepts writes at the node. */
async function served(url: URL): Promise<void> {
  const client = new HttpClient({ urls: [url], timeoutMs: TIMEOUT_MS, tls: {} });
  const isReady = (): Promise<boolean> =>
    client.get('/readyz').then(
      () => true,
      () => delay(LOOK_MS, false),
    );
  await until(isReady, START_MS_MAX).finally(() => client.close());
}

class Load {
  readonly acknowledged: string[] = [];
  silentMs = 0;
  #lastMs = performance.now();
  #isOver = false;
  readonly #writers: Promise<void>[];

  /** Precedes each kv command if the nodes run a user's machine. */
  readonly #mark: Uint8Array;

  constructor(urls: readonly URL[], mark: Uint8Array) {
    this.#mark = mark;
    this.#writers = Array.from({ length: WRITERS }, (_, writer) => this.#write(writer, urls));
  }

  /** Each writer starts at a different node, and moves to the next one if its node does not answer. */
  async #write(writer: number, urls: readonly URL[]): Promise<void> {
    const first = writer % urls.length;
    const mine = [...urls.slice(first), ...urls.slice(0, first)];
    const client = new HttpClient({ urls: mine, timeoutMs: TIMEOUT_MS, tls: {}, connections: 1 });
    for (let n = 0; !this.#isOver;) {
      const key = `${writer}-${n}`;
      const reply = await callEncoded(
        client,
        '/propose',
        { key, shards: SHARDS, timeout: TIMEOUT_MS },
        Buffer.concat([this.#mark, kv.put(key, key)]),
      ).catch(() => undefined);
      if (reply === undefined) continue;
      const now = performance.now();
      this.silentMs = Math.max(this.silentMs, now - this.#lastMs);
      this.#lastMs = now;
      this.acknowledged.push(key);
      n += 1;
    }
    client.close();
  }

  async end(): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#writers);
  }
}

async function missingAt(url: URL, keys: readonly string[], mark: Uint8Array): Promise<string[]> {
  const client = new HttpClient({ urls: [url], timeoutMs: TIMEOUT_MS, tls: {}, connections: READERS });
  const missing: string[] = [];
  let next = 0;
  const read = async (): Promise<void> => {
    for (let key = keys[next++]; key !== undefined; key = keys[next++]) {
      const { value } = kv.decodeReply(
        await callEncoded(client, '/read', { key, shards: SHARDS }, Buffer.concat([mark, kv.get(key)])),
      );
      if (new TextDecoder().decode(value) !== key) missing.push(`${key} at ${url.host}`);
    }
  };
  await Promise.all(Array.from({ length: READERS }, read));
  client.close();
  return missing;
}
