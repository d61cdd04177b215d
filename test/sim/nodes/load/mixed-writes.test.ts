/**
 * One remote client mixes store writes with commands that have an id or none, while nodes are killed and connections cut.
 * Each write increments a key of its own, so the key's value counts its effects, and its revision gives their order.
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { SynodError } from '../../../../src/base/errors.ts';
import { openClient } from '../../../../src/client/client.ts';
import { loadHostedMachine } from '../../../../src/machine/hosting/load.ts';
import { kv } from '../../../../src/store/open.ts';
import { effort } from '../../../support/effort.ts';
import { expectToPass } from '../harness/expect.ts';
import type { Operator } from '../harness/operator.ts';
import { leaderFirst, startVoters } from '../harness/scene.ts';
import { seedsFrom } from '../harness/simulate.ts';
import { tally } from '../machines/tally-machine.ts';

const KINDS = ['store', 'id', 'no id'] as const;
const UNKNOWN = 'ERR_SYNOD_OUTCOME_UNKNOWN';
/** A command without an id may be overtaken once its node has been silent for this long. */
const STALL_MS = 400;

interface Write {
  n: number;
  kind: (typeof KINDS)[number];
  outcome: string;
  ms: number;
}

/** Resets connections, and kills the leader and then any node. */
async function disturb(operator: Operator): Promise<void> {
  const { network, prng, around } = operator;
  for (const pick of [() => leaderFirst(operator.voters)[0], () => prng.pick(operator.voters)]) {
    for (let i = 0; i < 8; i++) {
      await around.world.sleep(prng.range(20, 120));
      if (i % 2 === 0) network.resetOne();
      else
        for (const socket of network.httpSockets) around.world.schedule(socket.thread, 0, () => void socket.destroy());
    }
    await around.world.sleep(100);
    pick().kill(prng.chance(0.5));
    await around.world.sleep(500);
    await operator.ready();
  }
}

async function play(operator: Operator): Promise<void> {
  const { prng, around } = operator;
  around.hasEndpoints = true;
  operator.network.latencyMs = 10;
  const hosts = await startVoters(operator, 3);
  await using client = openClient({ url: hosts.map(({ url }) => url), machine: tally, timeoutMs: 30_000 });
  const store = kv(client, { machineValues: true });
  const keyOf = (n: number): string => `{room}${n}`;
  const write = async (n: number, kind: Write['kind']): Promise<Write> => {
    const began = around.world.now;
    const options = kind === 'id' ? { id: `${n}` } : {};
    const call = kind === 'store' ? store.increment(keyOf(n)) : client.propose('room', n, options);
    const outcome = await call.then(
      (reply) => (reply === (kind === 'store' ? 1 : n) ? 'ok' : `the reply ${reply}`),
      ({ code }: SynodError) => code,
    );
    return { n, kind, outcome, ms: around.world.now - began };
  };
  // A new client holds commands back until it knows the machine.
  const calls = [write(0, 'id')];
  await calls[0];
  let isOver = false;
  const faults = disturb(operator).finally(() => {
    isOver = true;
  });
  for (; !isOver; await around.world.sleep(prng.range(5, 40)))
    for (let left = prng.range(1, 9); left > 0; left--) calls.push(write(calls.length, prng.pick(KINDS)));
  await faults;
  const history = await Promise.all(calls);
  const entries = await store.getMany(history.map(({ n }) => keyOf(n)));
  let last = { revision: 0, n: -1 };
  for (const { n, kind, outcome, ms } of history) {
    const { value = '0', revision = 0 } = entries[n] ?? {};
    const allowed = outcome === 'ok' ? ['1'] : outcome === UNKNOWN ? ['0', '1'] : ['0'];
    assert.ok(allowed.includes(value), `write ${n} (${kind}) got ${outcome}, and was applied ${value} times`);
    if (kind !== 'no id') assert.is(outcome, 'ok', `write ${n} (${kind}) got ${outcome}`);
    operator.tally(`${kind}: ${outcome}`);
    if (outcome !== 'ok') continue;
    assert.ok(revision > last.revision, `write ${n} (${kind}) was applied before write ${last.n}`);
    if (kind !== 'no id' || ms < STALL_MS) last = { revision, n };
  }
}

const test = suite('sim nodes: mixed writes');

test("one client's writes of every kind apply in call order and at most once, through kills and cut connections", async () => {
  const machine = new URL('../machines/tally-machine.js', import.meta.url).href;
  await loadHostedMachine(machine);
  const results = await expectToPass(seedsFrom(1, effort(2, 12)), play, { machine, shards: 1 });
  for (const outcome of ['store: ok', 'id: ok', 'no id: ok', `no id: ${UNKNOWN}`])
    assert.ok(
      results.some(({ counts }) => counts[outcome] > 0),
      `no call was counted as '${outcome}'`,
    );
});

test.run();
