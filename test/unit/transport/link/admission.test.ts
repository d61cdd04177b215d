/** Connections wait until everybody was asked, and until what the peer showed is durable here. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { ASK_MS_MAX } from '../../../../src/base/limits.ts';
import { Admission } from '../../../../src/transport/link/admission.ts';
import type { Established } from '../../../../src/transport/link/peer-link.ts';
import { duplexPair, lineOver } from '../../../support/duplex-pair.ts';

const test = suite('transport/link/admission');

function connection(): Established {
  const [bulk, control] = [duplexPair(), duplexPair()];
  return { lines: [lineOver(bulk[0]), lineOver(control[0])], linkNumber: 1, isDialer: true };
}

function setUp(asked: number[]) {
  const established: number[] = [];
  return { established, admission: new Admission(asked, (memberIndex) => established.push(memberIndex)) };
}

test('a starting node establishes no link until all members have answered', () => {
  const { admission, established } = setUp([1, 2]);
  admission.heard(1, undefined);
  admission.agreed(1, connection());
  assert.equal([established, admission.isWaiting(1)], [[], true]);
  admission.heard(2, undefined);
  assert.equal([established, admission.isWaiting(1)], [[1], false]);
});

test('a member that does not answer in time is not waited for', () => {
  const { admission, established } = setUp([1, 2]);
  admission.heard(1, undefined);
  admission.agreed(1, connection());
  admission.onTick(500, false);
  admission.onTick(500 + ASK_MS_MAX - 1, false);
  admission.onTick(500 + ASK_MS_MAX, true);
  assert.equal(established, []);
  admission.onTick(500 + ASK_MS_MAX, false);
  assert.equal(established, [1]);
});

test("a link waits until the peer's start stamp is durable locally, and another start's nonce does not count", () => {
  const { admission, established } = setUp([]);
  admission.heard(1, 77);
  admission.heard(1, undefined);
  admission.agreed(1, connection());
  admission.kept(1, 76);
  assert.equal(established, []);
  admission.kept(1, 77);
  assert.equal(established, [1]);
});

test('a waiting connection that closed or was replaced is dropped', () => {
  const { admission, established } = setUp([]);
  admission.heard(1, 77);
  const [first, second] = [connection(), connection()];
  admission.agreed(1, first);
  admission.agreed(1, second);
  assert.ok(first.lines[0].stream.destroyed);
  second.lines[1].stream.destroy();
  admission.onTick(0, false);
  admission.kept(1, 77);
  assert.equal([established, admission.isWaiting(1)], [[], false]);
});

test('a rolled-back node establishes no link until its workers have restarted', () => {
  const { admission, established } = setUp([]);
  admission.hold();
  admission.agreed(1, connection());
  assert.equal([established, admission.isHeld], [[], true]);
  admission.release();
  admission.onTick(0, false);
  assert.equal(established, [1]);
});

test.run();
