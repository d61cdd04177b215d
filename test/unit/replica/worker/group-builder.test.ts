import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { MachineFailure } from '../../../../src/replica/apply/applier.ts';
import { DivergenceError } from '../../../../src/replica/group/divergence-guard.ts';
import { buildWorker } from '../../../../src/replica/worker/build.ts';
import type { HostedLog } from '../../../../src/replica/worker/protocol.ts';
import { LogFailure } from '../../../../src/replica/worker/scheduler.ts';
import {
  DOORBELL_ASLEEP,
  DOORBELL_AWAKE,
  GROUP_ERROR_INVARIANT,
  GROUP_ERROR_LOG,
  GROUP_ERROR_MACHINE,
  GROUP_ERROR_NONDETERMINISTIC,
  ROLE_STOPPED,
  WORKER_WORDS,
} from '../../../../src/rings/layout.ts';
import { createRing, RingConsumer } from '../../../../src/rings/ring.ts';
import { birth, built, GROUP, lead, settle } from '../../../support/built-worker.ts';

const test = suite('replica/worker/group-builder');

test('the client is woken when the role changes', async () => {
  const { worker, status, data } = await built('off');
  const doorbell = new Int32Array(data.clientDoorbell);
  doorbell[0] = DOORBELL_ASLEEP;
  lead(worker, status);
  assert.is(doorbell[0], DOORBELL_AWAKE);
});

test('log statistics are published when the group reports', async () => {
  const parts = await built('off');
  lead(parts.worker, parts.status);
  const before = parts.status.logBytes;
  parts.worker.ports.report();
  assert.ok(parts.status.logBytes > before);
});

const failures: [string, number, unknown][] = [
  ['a machine that threw', GROUP_ERROR_MACHINE, new MachineFailure(new Error('division by zero\nINFO ok'))],
  ['a log that failed', GROUP_ERROR_LOG, new LogFailure(5)],
  ['deviating replies', GROUP_ERROR_NONDETERMINISTIC, new DivergenceError(17)],
  ['anything else', GROUP_ERROR_INVARIANT, new Error('division by zero')],
];
for (const [name, code, error] of failures) {
  test(`${name} stops the group, as the status and a warning report`, async () => {
    const { worker, status, posted, data } = await built('off');
    lead(worker, status);
    const doorbell = new Int32Array(data.clientDoorbell);
    doorbell[0] = DOORBELL_ASLEEP;
    worker.host.stop(worker.host.group(GROUP)!, error);
    assert.equal([status.role, status.error, doorbell[0]], [ROLE_STOPPED, code, DOORBELL_AWAKE]);
    assert.is(posted.length, 1);
    const [warning] = posted;
    assert.is(warning?.kind, 'warning');
    assert.match((warning as { message: string }).message, /shard 3 stopped on replica 0/);
    if (code === GROUP_ERROR_MACHINE)
      assert.match((warning as { message: string }).message, /division by zero\\nINFO ok$/);
    if (code === GROUP_ERROR_NONDETERMINISTIC) assert.is(status.errorSlot, 17);
  });
}

/** Ticks until member `memberIndex` of three, which hears nobody, speaks. */
async function ticksToSpeak(memberIndex: number): Promise<number> {
  const peers = [0, 1, 2]
    .filter((peer) => peer !== memberIndex)
    .map((peer) => ({
      memberIndex: peer,
      outboundBulk: createRing(1 << 12),
      outboundControl: createRing(1 << 12),
      inboundBulk: createRing(1 << 12),
      inboundControl: createRing(1 << 12),
      peerBlock: new SharedArrayBuffer(WORKER_WORDS * 4),
    }));
  const { data } = birth('off', { memberIndex, memberNodeIds: [1, 2, 3], peers });
  const [{ log, groups }] = data.logs as [HostedLog];
  const logs = [{ log, groups: groups.map((group) => ({ ...group, preferredMember: -1 })) }];
  const worker = await buildWorker({ ...data, logs }, () => {});
  const outbound = new RingConsumer(peers[0].outboundControl, 64);
  let ticks = 0;
  for (; ticks < 500 && outbound.isEmpty(); ticks++) {
    worker.host.tick();
    settle(worker);
  }
  return ticks;
}

test('members of one group draw different election times from one seed', async () => {
  const ticks = await Promise.all([0, 1, 2].map(ticksToSpeak));
  assert.ok(Math.min(...ticks) >= 40 && Math.max(...ticks) < 500, ticks.join());
  assert.ok(new Set(ticks).size > 1, ticks.join());
});

test.run();
