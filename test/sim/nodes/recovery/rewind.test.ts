/** Backups of earlier times, from nodes whose clocks differ and whose messages never rest (token-machine.ts). */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { inspectRewind } from '../../../../src/backup/node-history.ts';
import { backupStopped } from '../../../../src/backup/offline-source.ts';
import { restore } from '../../../../src/backup/restore.ts';
import { writeBackup } from '../../../../src/backup/writer.ts';
import type { Node } from '../../../../src/handles/node.ts';
import { kv } from '../../../../src/index.ts';
import { effort } from '../../../support/effort.ts';
import { expectToPass } from '../harness/expect.ts';
import { DIRECTORY, type Host, KEYS } from '../harness/host.ts';
import { idsOf, type Operator } from '../harness/operator.ts';
import { callAt, startVoters } from '../harness/scene.ts';
import { seedsFrom } from '../harness/simulate.ts';
import type { Station } from '../machines/token-machine.ts';

const test = suite('sim nodes: going back to a time');
const machine = new URL('../machines/token-machine.js', import.meta.url).href;
const TOKENS_PER_KEY = 2;
const SKEW_MS = 200;

const nodeOf = ({ node }: Host): Node => node as Node;
const sum = (numbers: number[]): number => numbers.reduce((total, number) => total + number, 0);
const atEachKey = (host: Host, method: 'propose' | 'read', input: unknown): Promise<Station[]> =>
  Promise.all(KEYS.map((key) => callAt(host, method, key, input))) as Promise<Station[]>;
const put = (host: Host, value: number): Promise<unknown> =>
  host.execute(() => Promise.all(KEYS.map((key) => kv(nodeOf(host)).put(key, String(value)))));
const values = (host: Host): Promise<unknown[]> =>
  host.execute(() => Promise.all(KEYS.map(async (key) => Number((await kv(nodeOf(host)).get(key))?.value))));

async function snapshot(operator: Operator, host: Host): Promise<void> {
  assert.ok(await host.backUp());
  await operator.around.world.sleep(50);
}

/** Starts a single node from the backup that the stopped `source` gives for a time. */
async function goBack(operator: Operator, source: Host, until: number, shards: number): Promise<Host> {
  for (const member of operator.members) member.kill();
  await source.tool(() => writeBackup(backupStopped(DIRECTORY, { until }), source.paths.backup));
  const host = Object.assign(operator.newHost({ members: [] }), { hasClient: false, backup: source.backup });
  const { messageLosses } = await host.tool(() => restore(host.paths.backup, DIRECTORY));
  assert.is(messageLosses, undefined);
  operator.around.settings.shards = shards;
  operator.found([host], false);
  host.start();
  await operator.ready();
  return host;
}

test('a backup of a random time has every token once, and the state of that time, although the clocks differ', async () => {
  const play = async (operator: Operator): Promise<void> => {
    const { world } = operator.around;
    operator.network.latencyMs = 10;
    const hosts = await startVoters(operator, 3);
    const order = operator.shuffled(hosts);
    for (const [i, { id }] of order.entries()) world.skewsMs.set(id, -SKEW_MS * (i / 2));
    const [source] = order;
    for (const [shard, { id }] of order.entries()) {
      const leader = hosts.find((host) => host.id === nodeOf(source).status().shards[shard].leader) as Host;
      await leader.execute(() => nodeOf(leader).transferLeadership(shard, id));
    }
    await operator.until('each shard has its own leader', () =>
      nodeOf(source)
        .status()
        .shards.every(({ leader }, shard) => leader === order[shard].id),
    );
    await atEachKey(source, 'propose', { create: TOKENS_PER_KEY });
    await world.sleep(2 * SKEW_MS);
    const times: number[] = [];
    for (let round = 0; round < 8; round++) {
      await put(source, round);
      times.push(Date.now() + Math.floor(50 * world.prng.float()));
      await world.sleep(60 + SKEW_MS);
      if (round < 6) await snapshot(operator, source);
    }
    await source.stop('close');
    for (let cuts = 0; cuts < 3; cuts++) {
      const round = Math.floor(times.length * world.prng.float());
      const host = await goBack(operator, source, times[round], 3);
      assert.equal(await values(host), [round, round, round]);
      await atEachKey(host, 'propose', { isClosed: true });
      await world.sleep(200);
      await operator.until('all messages have arrived', () =>
        nodeOf(host)
          .status()
          .shards.every(({ messages }) => messages?.pending === 0),
      );
      const ring = await atEachKey(host, 'read', null);
      assert.equal(
        [sum(ring.map(({ kept }) => kept)), sum(ring.map(({ gaps }) => gaps))],
        [KEYS.length * TOKENS_PER_KEY, 0],
      );
    }
  };
  await expectToPass(seedsFrom(1, effort(1, 12)), play, { shards: 3, machine, snapshotLogBytes: 0 });
});

test('the states before and after a resharding can be reached, and an earlier time names the limit', async () => {
  const play = async (operator: Operator): Promise<void> => {
    const { world } = operator.around;
    const hosts = await startVoters(operator, 3);
    const write = async (value: number): Promise<number> => {
      await put(hosts[0], value);
      const timeMs = Date.now();
      await world.sleep(2);
      return timeMs;
    };
    const before = [await write(1), await write(2)];
    for (const host of hosts) await host.stop('close');
    for (const host of hosts) host.start({ members: idsOf(hosts), shards: 2, reshard: true });
    await operator.until('all are resharded', () => hosts.every(({ node }) => node?.status().shards.length === 2));
    await operator.ready();
    const after = await write(3);
    await write(4);
    await world.sleep(1500);
    assert.ok((nodeOf(hosts[0]).status().rewind?.earliestAt as number) <= before[0]);
    assert.equal(await values(await goBack(operator, hosts[0], before[0], 3)), [1, 1, 1]);
    assert.equal(await values(await goBack(operator, hosts[0], before[1], 3)), [2, 2, 2]);
    assert.equal(await values(await goBack(operator, hosts[0], after, 2)), [3, 3, 3]);
    const refusal = await goBack(operator, hosts[0], before[0] - 3_600_000, 3).catch((error) => error);
    assert.is(refusal.code, 'ERR_SYNOD_CONFIG');
    assert.match(refusal.message, /The earliest time that it keeps is \d{4}-/);
  };
  await expectToPass([1], play, { shards: 3, machine });
});

test('a node that was stopped at a time refuses it, and the time that it names gives its last state', async () => {
  const play = async (operator: Operator): Promise<void> => {
    const [first, second, stopped] = await startVoters(operator, 3);
    await put(stopped, 1);
    await operator.around.world.sleep(100);
    await stopped.stop('close');
    await operator.ready([first, second]);
    await put(first, 2);
    const refusal = await goBack(operator, stopped, Date.now(), 3).catch((error) => error);
    assert.is(refusal.code, 'ERR_SYNOD_CONFIG');
    const [, last] = /complete up to (\S+)\./.exec(refusal.message) ?? [];
    assert.equal(await values(await goBack(operator, stopped, Date.parse(last), 3)), [1, 1, 1]);
  };
  await expectToPass([1], play, { shards: 3, machine });
});

test('a node that has caught up from a snapshot names the times before its gap, and reaches them', async () => {
  const play = async (operator: Operator): Promise<void> => {
    const { world } = operator.around;
    const [first, second, late] = await startVoters(operator, 3);
    await put(late, 1);
    const beforeMs = Date.now();
    await world.sleep(100);
    await put(late, 2);
    await world.sleep(100);
    await late.stop('close');
    await operator.ready([first, second]);
    const missedMs = Date.now();
    for (const value of [3, 4, 5, 6]) {
      await put(first, value);
      for (const host of [first, second]) await snapshot(operator, host);
    }
    late.start();
    await operator.ready();
    await put(late, 7);
    await late.stop('close');
    const refusal = await goBack(operator, late, missedMs, 1).catch((error) => error);
    const [, last] = /It keeps \S+ to (\S+), and from \S+ on/.exec(refusal.message) ?? [];
    assert.ok(last, refusal.message);
    const { earlierSpans } = (await late.tool(async () => inspectRewind(DIRECTORY))) ?? {};
    assert.equal(
      earlierSpans?.map(({ toMs }) => toMs),
      [Date.parse(last)],
    );
    assert.ok(beforeMs <= Date.parse(last) && Date.parse(last) < missedMs);
    assert.equal(await values(await goBack(operator, late, beforeMs, 1)), [1, 1, 1]);
  };
  await expectToPass([1], play, { shards: 1, machine });
});

test('power cuts while segments end early lose no write, and no earlier state', async () => {
  const play = async (operator: Operator): Promise<void> => {
    const { world } = operator.around;
    const [host] = await startVoters(operator, 1);
    const times: number[] = [];
    for (let round = 0; round < 6; round++) {
      await put(host, round);
      times.push(Date.now());
      await world.sleep(1 + 300 * world.prng.float());
      host.cutPowerAt(world.prng.range(1, 60));
      await world.sleep(1000);
      await host.stop('power cut');
      host.start();
      await operator.ready();
      assert.equal(await values(host), [round, round, round]);
    }
    await operator.until('a segment is kept', () => host.has('log-0/rewind'));
    const round = world.prng.range(0, times.length);
    assert.equal(await values(await goBack(operator, host, times[round], 1)), [round, round, round]);
  };
  await expectToPass(seedsFrom(1, effort(1, 20)), play, { shards: 1, machine, snapshotIntervalMs: 100 });
});

test.run();
