import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { StateComparison } from '../../../src/engine/machine-state-comparison.ts';
import type { StateReport } from '../../../src/replica/worker/protocol.ts';

const test = suite('engine/machine-state-comparison');

const OWN = { groupId: 0, watermark: 60, hash: 7, log: { origin: 0, hash: 70 } };
const FORKED = { hash: 8, log: { origin: 0, hash: 80 } };

/** Node 1 of three. `hear` takes the fields in which a peer's report differs from `OWN`. */
function comparison() {
  const events: string[] = [];
  const others = [2, 3];
  const ports = {
    ...{ localIds: [1], others: () => others, send() {} },
    ...{ stop: () => events.push('stop'), reportDivergence: () => events.push('report') },
  };
  const states = new StateComparison(ports, 1, () => true);
  const hear = (id: number, fields: Partial<StateReport>) =>
    assert.ok(states.onPeerMessage(id, Buffer.from(JSON.stringify({ stateHash: { ...OWN, ...fields } }))));
  return { events, others, hear, hashOwnState: () => states.onLocal(0, OWN) };
}

test('a replica stops if the majority has another state after the same log, or after an unknown one', () => {
  for (const log of [OWN.log, { origin: 20, hash: 80 }, undefined]) {
    const { events, hear, hashOwnState } = comparison();
    hashOwnState();
    for (const id of [2, 3]) hear(id, { hash: 8, log });
    assert.equal(events, ['report', 'stop']);
  }
});

test('members with another log are not compared, also beside one whose log is unknown', () => {
  for (const third of [FORKED, { log: undefined }]) {
    const { events, hear, hashOwnState } = comparison();
    hashOwnState();
    hear(2, FORKED);
    hear(3, third);
    assert.equal(events, []);
  }
});

test('removed members are not compared', () => {
  const { events, others, hear, hashOwnState } = comparison();
  hear(3, { hash: 8 });
  others.pop();
  hashOwnState();
  assert.equal(events, []);
});

test('the reports of a member that is far ahead do not displace those of the others', () => {
  const { events, hear, hashOwnState } = comparison();
  for (let watermark = 5000; watermark < 5100; watermark++) hear(3, { ...FORKED, watermark });
  hashOwnState();
  hear(2, { hash: 8 });
  assert.equal(events, ['report']);
});

test.run();
