import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { StateComparison } from '../../../../src/coordinator/rollout/machine-state-comparison.ts';
import type { StateReport } from '../../../../src/replica/worker/protocol.ts';

const test = suite('coordinator/rollout/machine-state-comparison');

const OWN = { groupId: 0, watermark: 60, hash: 7, log: { origin: 0, hash: 70 } };
const FORKED = { hash: 8, log: { origin: 0, hash: 80 } };

/** Node 1 of three. `hear` takes the fields in which a peer's report differs from `OWN`. */
function comparison(standbys: number[] = []) {
  const events: string[] = [];
  const others = [2, 3];
  const sent: number[] = [];
  const ports = {
    ...{ localIds: [1], others: () => others, standbys: () => standbys, send: (id: number) => sent.push(id) },
    ...{ stop: () => events.push('stop'), reportDivergence: () => events.push('report') },
    warn: () => events.push('warn'),
  };
  const states = new StateComparison(ports, () => true);
  const compared: number[] = [];
  states.listener = { onCompared: (_shard, watermark) => compared.push(watermark), onRequest() {} };
  const hear = (id: number, fields: Partial<StateReport>) =>
    states.onPeerMessage(id, { stateHash: { ...OWN, ...fields } });
  return { states, compared, sent, events, others, hear, hashOwnState: () => states.onLocal(0, OWN) };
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

test('standbys form no majority, and one that differs from the only voter stops', () => {
  const voter = comparison([2, 3]);
  voter.hashOwnState();
  for (const id of [2, 3]) voter.hear(id, { hash: 8 });
  assert.equal(voter.events, ['report']);
  const standby = comparison([1, 3]);
  standby.hashOwnState();
  standby.hear(2, { hash: 8 });
  assert.equal(standby.events, ['stop', 'report']);
});

test('a difference is described until a majority settles it', () => {
  const { states, hear, hashOwnState } = comparison();
  hashOwnState();
  hear(2, { hash: 8 });
  assert.match(String(states.describe(0)), /no majority/);
  hear(3, {});
  assert.is(states.describe(0), undefined);
});

test('a node that connects gets the latest hash again', () => {
  const { states, sent, hashOwnState } = comparison();
  states.onLink(2);
  hashOwnState();
  states.onLink(3);
  assert.equal(sent, [2, 3, 3]);
});

test('members without a hash confirm no state', () => {
  const { compared, events, hear, hashOwnState } = comparison();
  hashOwnState();
  hear(2, { hash: undefined, watermark: 0 });
  assert.equal([compared, events], [[], []]);
  hear(3, { hash: undefined });
  assert.equal([compared, events], [[], ['warn']]);
  hear(2, {});
  assert.equal(compared, [60]);
});

test('a replica without a hash is confirmed only while most voters have none', () => {
  const { states, compared, hear } = comparison();
  hear(2, { hash: undefined, watermark: 1 });
  hear(2, {});
  states.onLocal(0, { groupId: 0, watermark: 2, hash: undefined });
  assert.equal(compared, []);
  hear(3, { hash: undefined, watermark: 1 });
  assert.equal(compared, [2]);
});

test.run();
