/**
 * Batched reads on the native kv machine must return the same answers as the TypeScript machine. The test is skipped
 * without the addon.
 */

import fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { StateMachine } from '../../src/api/state-machine.ts';
import { LaneClient } from '../../src/coordinator/calls/lane-client.ts';
import { KvMachine } from '../../src/machine/kv/machine.ts';
import { kv } from '../../src/machine/kv/protocol/single-key.ts';
import { nativeOpener } from '../../src/machine/native-machine.ts';
import { loadNative } from '../../src/platform/addon/binding.ts';
import { Applier } from '../../src/replica/apply/applier.ts';
import { SessionTable } from '../../src/replica/apply/session-table.ts';
import type { GroupDriver } from '../../src/replica/group/driver.ts';
import { LaneServer } from '../../src/replica/requests/lane-server.ts';
import { ReadQueue } from '../../src/replica/requests/read-queue.ts';
import { createLane } from '../../src/rings/lane-writer.ts';
import { LANE_READS_STALE } from '../../src/rings/layout.ts';
import { createRing } from '../../src/rings/ring.ts';
import { BatchWriter } from '../support/batch-writer.ts';
import { hosted } from '../support/hosted.ts';
import { portableBulk } from '../support/in-thread-cluster.ts';

const test = suite('property: native reads');
const { binding } = loadNative('auto');

/** The last two are the longest answer that the smaller ring takes, and one byte more. */
const VALUE_BYTES = [0, 1, 7, 64, 1001, 4080, 4081];
const QUERY_BYTES_MAX = 64;

/** Each value is written by its own session, so that the session table grows while the addon uses it. */
function filled(machine: StateMachine): Applier {
  const sessions = new SessionTable();
  const applier = new Applier(hosted(machine), sessions);
  for (const [slot, size] of VALUE_BYTES.entries()) {
    const put = kv.put(`key-${size}`, new Uint8Array(size).fill(slot));
    const { bytes, words, offset, length } = new BatchWriter().begin(0).command(sessions.open(slot + 1, 0, 0), 1, put);
    applier.applyValue(bytes, words, offset, length, slot);
    assert.is(sessions.lastApplied(slot), 1);
  }
  return applier;
}

function answersOf(applier: Applier, queries: readonly Uint8Array[], ringBytes: number): string[] {
  const [lane, ring] = [createLane(1 << 12, LANE_READS_STALE, 1), createRing(ringBytes)];
  const client = new LaneClient(1, 0, lane, [ring], [{ ring: () => {} }], true, QUERY_BYTES_MAX);
  const tap = new LaneServer(1, lane, ring);
  const driver = { applier, appliedWatermark: 1, replica: { state: { hasState: true } } } as GroupDriver;
  const queue = new ReadQueue(tap, driver, portableBulk, QUERY_BYTES_MAX, { isFull: false });
  client.route(0, 1);
  tap.refresh(0, 1);
  const answers: string[] = [];
  const turn = (): void => {
    client.publish();
    const work = queue.work();
    const polled = client.poll((number, status, bytes, at, length) => {
      answers.push(`${number} ${status} ${Buffer.from(bytes.subarray(at, at + length)).toString('base64')}`);
    }, queries.length);
    assert.ok(work + polled > 0, 'the lane stands still');
  };
  for (const query of queries) {
    let at = client.claim(query.length);
    for (; at < 0; at = client.claim(query.length)) turn();
    client.memory.set(query, at);
  }
  while (answers.length < queries.length) turn();
  return answers;
}

(binding === undefined ? test.skip : test)(
  'gets of any length, missing keys and malformed queries, round the lane',
  () => {
    const native = filled(nativeOpener(binding, 0, 0)('kv') as StateMachine);
    const portable = filled(new KvMachine());
    const get = fc.constantFrom(...VALUE_BYTES, 'missing').map((size) => kv.get(`key-${size}`));
    const queries = fc.array(fc.oneof(get, get, fc.uint8Array({ maxLength: QUERY_BYTES_MAX })), {
      maxLength: 400,
      size: 'max',
    });
    fc.assert(
      fc.property(queries, fc.constantFrom(1 << 14, 1 << 18), (asked, ringBytes) =>
        assert.equal(answersOf(native, asked, ringBytes), answersOf(portable, asked, ringBytes)),
      ),
    );
  },
);

test.run();
