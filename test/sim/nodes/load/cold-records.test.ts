/**
 * Each of these calls waits for the disk several times as long as an election timeout. None may cause an election, or
 * keep a worker from its other shards for long.
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Node } from '../../../../src/handles/node.ts';
import { kv } from '../../../../src/index.ts';
import { WAIT_MS } from '../../../../src/machine/paging/pager.ts';
import { dropPartition } from '../../../../src/machine-calls/drop-partition.ts';
import { effort } from '../../../support/effort.ts';
import type { TestScratchFile } from '../../../support/test-pager.ts';
import { expectToPass } from '../harness/expect.ts';
import type { Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { callAt, leaderFirst } from '../harness/scene.ts';
import { seedsFrom } from '../harness/simulate.ts';
import { COSTLY_SETTINGS, startCostlyNodes } from './costly-scene.ts';

const test = suite('sim nodes: cold records');
const wide = (version: number): string =>
  new URL(`../machines/wide-machine.js?version=${version}`, import.meta.url).href;
/** Each record has a run of its own, so reading all of them takes 1.2 s. The election timeout is 0.4 s. */
const RECORDS = 300;
const READ_MS = 4;
const KEY = '{a}wide';
const NAMES = seedsFrom(1, RECORDS).map((n) => `entry${n}`);
const SLOW = { timeout: 60_000 };

class Scene {
  readonly operator: Operator;
  hosts: Host[] = [];
  fault: (file: TestScratchFile, host: number) => void = () => {};
  /** The longest time for which one event has kept a worker waiting for the disk. */
  longestMs = 0;
  accesses = 0;

  constructor(operator: Operator, waitMs: number) {
    const { world } = operator.around;
    const limits = { memoryBytes: 0, diskBytes: Infinity, runBytes: 16, waitMs };
    this.operator = operator;
    world.coldDiskOf = (host) => ({
      limits,
      onAccess: (file) => {
        this.fault(file, host);
        this.accesses += 1;
        this.longestMs = Math.max(this.longestMs, world.current.busyUntil - world.now);
        return READ_MS;
      },
    });
  }

  get elections(): number {
    return this.hosts
      .flatMap(({ node }) => (node as Node).status().shards)
      .reduce((sum, one) => sum + one.elections, 0);
  }

  /** Runs `call` at the leader of shard 0. */
  at<Result>(call: (node: Node) => Promise<Result>): Promise<Result> {
    const [host] = leaderFirst(this.hosts);
    return host.execute(() => call(host.node as Node));
  }

  call(method: 'propose' | 'read', input: object, key = KEY): Promise<unknown> {
    return callAt(leaderFirst(this.hosts)[0], method, key, input, SLOW);
  }

  /** Waits until no worker has used its disk for a while. */
  async rest(): Promise<void> {
    for (let before = -1; before !== this.accesses; await this.operator.around.world.sleep(500)) before = this.accesses;
  }

  /** Runs `action` on cold records, and returns the number of elections that it has caused. */
  async measure(action: () => Promise<unknown>): Promise<number> {
    await this.rest();
    const { elections, accesses } = this;
    this.longestMs = 0;
    await action();
    await this.rest();
    assert.ok(this.accesses - accesses >= RECORDS, `only ${this.accesses - accesses} accesses`);
    return this.elections - elections;
  }

  async expectCalm(what: string, action: () => Promise<unknown>): Promise<void> {
    assert.is(await this.measure(action), 0, `${what} has caused an election`);
    assert.ok(this.longestMs <= 5 * WAIT_MS, `${what} has held a worker for ${this.longestMs} ms`);
  }

  async expectSum(each: number): Promise<void> {
    assert.is(await this.call('read', {}), each * RECORDS);
  }
}

function scripted(title: string, machine: string, script: (scene: Scene) => Promise<void>, waitMs = WAIT_MS): void {
  const play = async (operator: Operator): Promise<void> => {
    const scene = new Scene(operator, waitMs);
    scene.hosts = await startCostlyNodes(operator);
    if (machine !== 'kv') await scene.call('propose', { fill: RECORDS });
    await script(scene);
  };
  const settings = { ...COSTLY_SETTINGS, machine, payloadBytesMax: 1 << 16 };
  test(title, async () => void (await expectToPass(seedsFrom(1, effort(1, 3)), play, settings)));
}

scripted(
  'the control: a command that is never interrupted causes an election',
  wide(1),
  async (scene) => assert.ok((await scene.measure(() => scene.call('propose', {}))) > 0),
  Infinity,
);

scripted('commands and queries cause no election', wide(1), async (scene) => {
  await scene.expectCalm('a command', async () => assert.is(await scene.call('propose', {}), 0));
  await scene.expectCalm('a query', () => scene.expectSum(1));
});

scripted('nor do timers and messages', wide(1), async (scene) => {
  await scene.expectCalm('a timer', async () => {
    await scene.call('propose', { timer: true });
    await scene.operator.around.world.sleep(2500);
  });
  await scene.expectCalm('a message', () => scene.call('propose', { send: 'wide' }, '{a}sender'));
  await scene.expectSum(2);
});

scripted('nor do a listing of an index and the drop of a partition', wide(1), async (scene) => {
  await scene.expectCalm('a listing', async () => {
    // biome-ignore lint/suspicious/noExplicitAny: reason: the node has no types
    const rows = await scene.at((node: any) => Array.fromAsync(node.index('byValue').list(['a'], SLOW)));
    assert.is(rows.length, RECORDS);
  });
  await scene.expectCalm('a drop', () =>
    scene.at((node) => dropPartition((node as unknown as { inBytes: Node }).inBytes, 'a', SLOW)),
  );
  await scene.expectSum(0);
});

scripted('nor does a migration, at the end of a deployment', wide(1), async (scene) => {
  const { operator, hosts } = scene;
  const [leader, ...followers] = hosts;
  for (const host of [...followers, leader]) {
    await host.stop('close');
    await scene.rest();
    host.machine = wide(2);
    // A start replays the log without pauses, before the node has links.
    host.onLog = (text) => void (text.includes(' is up') && (scene.longestMs = 0));
    host.start();
    if (host !== leader) await operator.ready();
  }
  await operator.until('version 2 is active', () =>
    hosts.every(({ node }) => node?.status().machine?.activeVersion === 2),
  );
  await scene.rest();
  assert.ok(scene.longestMs <= 5 * WAIT_MS, `a worker was held for ${scene.longestMs} ms`);
  await scene.expectSum(1);
});

for (const machine of ['kv', wide(1)])
  scripted(
    `nor do the calls of the store ${machine === 'kv' ? 'alone' : 'beside a machine'}`,
    machine,
    async (scene) => {
      const entries = NAMES.map((name): [string, string] => [name, name]);
      const prefix = 'entry';
      const expectAll = async (call: (node: Node) => Promise<unknown[]>): Promise<void> =>
        assert.is((await scene.at(call)).filter(Boolean).length, RECORDS);
      await scene.at((node) => kv(node).putMany(entries, SLOW));
      await scene.expectCalm('putMany', () => scene.at((node) => kv(node).putMany(entries, SLOW)));
      await scene.expectCalm('getMany', () => expectAll((node) => kv(node).getMany(NAMES, SLOW)));
      await scene.expectCalm('list', () => expectAll((node) => Array.fromAsync(kv(node).list(prefix, SLOW))));
      await scene.expectCalm('clear', async () =>
        assert.is(await scene.at((node) => kv(node).clear(prefix, SLOW)), RECORDS),
      );
    },
  );

scripted('a failed read ends the worker, whose successor has all records', wide(1), async (scene) => {
  const [{ id }] = scene.hosts;
  await scene.rest();
  const lines: string[] = [];
  scene.hosts[0].expectCrash();
  scene.hosts[0].onLog = (text) => void lines.push(text);
  scene.fault = (file, host) => {
    if (host !== id) return;
    file.fault = 'damage';
    scene.fault = () => {};
  };
  await callAt(scene.hosts[1], 'propose', KEY, {}, { ...SLOW, id: 'once' });
  await scene.operator.ready();
  assert.match(lines.join('\n'), 'scratch file of coldBytesMax');
  assert.not.match(lines.join('\n'), /shard \d+ stopped/i);
  assert.is(await callAt(scene.hosts[0], 'read', KEY, {}, { ...SLOW, consistency: 'linearizable' }), RECORDS);
});

test('a story with cold records keeps every promise', async () => {
  const results = await expectToPass(seedsFrom(1, effort(2, 30)), { cold: true, episodes: 1 });
  assert.ok(results.some(({ counts }) => counts['accesses of scratch files'] > 0));
});

test.run();
