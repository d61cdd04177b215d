import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { loadNative } from '../../../../src/platform/addon/binding.ts';
import { buildWorker, VerificationMonitor, type WatchedLog } from '../../../../src/replica/worker/build.ts';
import type { WorkerMessage } from '../../../../src/replica/worker/protocol.ts';
import { REPLY_OK, ROLE_FOLLOWER } from '../../../../src/rings/layout.ts';
import { birth, built, lead, settle } from '../../../support/built-worker.ts';
import { hasCode } from '../../../support/device-suite.ts';
import { put, takeCompletions } from '../../../support/lane-kit.ts';

const NATIVE_MODES = (['off', 'auto'] as const).filter(
  (mode) => mode === 'off' || loadNative('auto').binding !== undefined,
);

/** Opens the lane's session and adds `terms` to the counter, one after another; returns the replies. */
function add(parts: Awaited<ReturnType<typeof built>>, terms: readonly number[]): (number | undefined)[] {
  const { writer, ring, worker, status } = parts;
  writer.claimOpen();
  writer.publish();
  writer.route(0, status.leadership);
  settle(worker);
  const [session] = takeCompletions(ring).replies;
  writer.setSession(session!.word!);
  writer.free(1);
  for (const term of terms) put(writer, term);
  settle(worker);
  const { replies } = takeCompletions(ring);
  for (const reply of replies) assert.is(reply.status, REPLY_OK);
  return replies.map(({ word }) => word);
}

const test = suite('replica/worker/build');

for (const native of NATIVE_MODES) {
  test(`native ${native}: the worker describes itself, follows, then leads and applies`, async () => {
    const parts = await built(native);
    const { worker, status } = parts;
    const { kind, device, durable, ...rest } = worker.ready as Extract<WorkerMessage, { kind: 'ready' }>;
    assert.equal([kind, device, durable], ['ready', 'memory', false]);
    const { recoveredBytes, deviceReason } = rest;
    assert.equal(rest, {
      native: native === 'auto',
      recoveredRecords: 0,
      recoveredBytes,
      deviceReason,
      isShort: false,
      withoutImage: [],
      withoutVotes: [],
      owingSnapshot: [],
    });
    assert.match(deviceReason, 'set by the durability option');
    assert.is(status.role, ROLE_FOLLOWER);
    lead(worker, status);
    assert.equal(add(parts, [5, 7, 30]), [5, 12, 42]);
    worker.close();
  });

  test(`native ${native}: the clock advances and is stored in the worker block`, async () => {
    const { worker } = await built(native);
    const { ports } = worker;
    ports.readClock();
    const first = ports.clockMs[0];
    assert.ok(first > 0);
    assert.is(ports.clockMs.buffer, ports.block);
    for (let n = 0; n < 1e7 && ports.clockMs[0] === first; n++) ports.readClock();
    assert.ok(ports.clockMs[0] > first);
    worker.close();
  });
}

test('a successor over the same memory finds votes and state, and leads under a new serial', async () => {
  const first = await built('off');
  lead(first.worker, first.status);
  add(first, [5, 7]);
  const before = first.status.leadership;
  const worker = await buildWorker({ ...first.data, ownerEpoch: 2 }, () => {});
  assert.ok((worker.ready as Extract<WorkerMessage, { kind: 'ready' }>).recoveredRecords > 0);
  assert.is(first.status.role, ROLE_FOLLOWER);
  lead(worker, first.status);
  assert.ok(first.status.leadership > before, 'no route of the first leadership is taken for one of this');
  put(first.writer, 30);
  first.writer.route(0, first.status.leadership);
  settle(worker);
  const words = takeCompletions(first.ring).replies.map(({ word }) => word);
  assert.equal(words, [5, 12, 42], 'what the client misses, from the first command on');
});

test('a machine that cannot be loaded fails the start with its reason', async () => {
  const { data } = birth('off', { machine: './no-such-machine.js' });
  const error = await buildWorker(data, () => {}).then(
    () => undefined,
    (reason: unknown) => reason,
  );
  assert.ok(hasCode('ERR_SYNOD_MACHINE_MODULE')(error as Error));
});

test('a worker reports once that all its groups are verified, after its writes are durable', () => {
  let told = 0;
  const watch = new VerificationMonitor(() => {
    told += 1;
  });
  const states = [
    { isUnverified: true, isRejoining: true },
    { isUnverified: false, isRejoining: false },
  ];
  const log = { appendedPosition: 100, durablePosition: 50 };
  const groups = states.map((state) => ({ driver: { replica: { state } } }));
  const look = (): number => {
    watch.look([{ log, groups } as unknown as WatchedLog]);
    return told;
  };
  assert.is(look(), 0);
  (states[0] as { isRejoining: boolean }).isRejoining = false;
  assert.is(look(), 0, 'it votes, and is still in doubt');
  (states[0] as { isUnverified: boolean }).isUnverified = false;
  assert.is(look(), 0, 'not durable');
  log.appendedPosition = 200;
  log.durablePosition = 100;
  assert.is(look(), 1);
  assert.is(look(), 1);
});

test.run();
