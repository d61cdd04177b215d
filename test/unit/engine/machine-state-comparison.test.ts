import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { StateComparison } from '../../../src/engine/machine-state-comparison.ts';

const test = suite('engine/machine-state-comparison');

/** Node 1 has the state hash 7 and the log hash 70. Returns what it does once nodes 2 and 3 report the state hash 8. */
function reactionTo(log: { origin: number; hash: number } | undefined, others = [2, 3]): string[] {
  const events: string[] = [];
  const ports = {
    ...{ localIds: [1], others: () => others, send() {} },
    ...{ stop: () => events.push('stop'), reportDivergence: () => events.push('report') },
  };
  const states = new StateComparison(ports, 1, () => true);
  const position = { groupId: 0, watermark: 60 };
  states.onLocal(0, { ...position, hash: 7, log: { origin: 0, hash: 70 } });
  for (const id of [2, 3])
    assert.ok(states.onPeerMessage(id, Buffer.from(JSON.stringify({ stateHash: { ...position, hash: 8, log } }))));
  return events;
}

test('a replica stops if the majority has another state after the same log, or after an unknown one', () => {
  for (const log of [{ origin: 0, hash: 70 }, { origin: 20, hash: 80 }, undefined])
    assert.equal(reactionTo(log), ['report', 'stop']);
});

test('members with another log are not compared', () => {
  assert.equal(reactionTo({ origin: 0, hash: 80 }), []);
});

test('removed members are not compared', () => {
  assert.equal(reactionTo(undefined, []), []);
});

test.run();
