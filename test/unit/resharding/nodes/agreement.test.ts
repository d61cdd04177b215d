import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { AboutCluster, ReshardReport } from '../../../../src/coordinator/membership/description.ts';
import {
  type Answer,
  asksAlike,
  attemptName,
  judgeBuilds,
  judgePrepared,
  laggards,
  noncesOf,
} from '../../../../src/resharding/nodes/agreement.ts';

const test = suite('resharding: the agreement of nodes');
const [CLUSTER, ATTEMPT] = [11, 22];

type Step = ReshardReport['step'];

const report = (step: Step, more: Partial<ReshardReport> = {}): ReshardReport => ({
  ...{ step, shards: 8, machine: 'kv', run: 1, nonce: 1, attempt: ATTEMPT, checksum: 5 },
  ...more,
});
const about = (reshard?: ReshardReport, more = {}) => ({ clusterId: CLUSTER, reshard, ...more }) as AboutCluster;
const at = (step: Step, more?: Partial<ReshardReport>) => about(report(step, more));
/** The answers of nodes 2 and 3. */
const answers = (...abouts: (AboutCluster | undefined)[]): Answer[] =>
  abouts.map((one, index) => ({ id: index + 2, about: one }));

test('R1: a member asks alike only with the same count and machine, and without a refusal', () => {
  const refusal = { code: 'ERR_SYNOD_RESHARD' as const, message: '', runs: [] };
  const others = [{ shards: 7 }, { machine: 'other' }, { refusal }].map((change) => at('asking', change));
  assert.ok(asksAlike(at('asking'), report('asking')));
  for (const other of [...others, about(), undefined]) assert.not.ok(asksAlike(other, report('asking')));
});

test('R3: all members name an attempt alike, and another cluster, nonce or slot gives another name', () => {
  const nonces = noncesOf(1, report('asking', { nonce: 7 }), answers(at('asking', { nonce: 8 })));
  const [ofSecond, reopened] = [7, 9].map((nonce) =>
    noncesOf(2, report('asking', { nonce: 8 }), [{ id: 1, about: at('asking', { nonce }) }]),
  );
  assert.is(ofSecond, nonces);
  const names = [
    attemptName(CLUSTER, nonces, [3, 4]),
    attemptName(CLUSTER, reopened, [3, 4]),
    attemptName(CLUSTER, nonces, [3, 5]),
    attemptName(CLUSTER + 1, nonces, [3, 4]),
  ];
  assert.is(new Set(names).size, names.length);
});

test('R3: the step of another attempt does not count', () => {
  assert.equal(laggards(report('captured'), answers(at('built'), at('built', { attempt: 23 }))), [3]);
});

test('R4: a member prepares only when all have built the same shards', () => {
  const judge = (...abouts: (AboutCluster | undefined)[]) => judgeBuilds(report('built'), answers(...abouts));
  assert.is(judge(at('built'), at('prepared')).outcome, 'prepare');
  assert.equal(judge(at('captured'), undefined), { awaited: [2, 3] });
  assert.is(judge(at('built'), at('built', { checksum: 6 })).outcome, 'differ');
  for (const gone of [about(), at('built', { attempt: 23 }), at('withdrawn')])
    assert.is(judge(undefined, gone).outcome, 'retry');
});

test('R5: a prepared member commits when all have prepared, and waits for one that is silent or has only built', () => {
  const judge = (...abouts: (AboutCluster | undefined)[]) => judgePrepared(report('prepared'), answers(...abouts));
  assert.is(judge(at('prepared'), at('prepared')).outcome, 'commit');
  assert.equal(judge(at('prepared'), undefined), { awaited: [3] });
  assert.equal(judge(at('built'), at('prepared')), { awaited: [2] });
});

test('R5: the commit of one member decides, even if another has lost its build or this one has withdrawn', () => {
  const proofs = [
    at('committed'),
    about(undefined, { clusterId: ATTEMPT, ancestors: [CLUSTER] }),
    about(undefined, { clusterId: 33, ancestors: [CLUSTER, ATTEMPT] }),
  ];
  for (const step of ['prepared', 'withdrawn'] as const)
    for (const proof of proofs) assert.is(judgePrepared(report(step), answers(about(), proof)).outcome, 'commit');
  const ofOther = answers(at('committed', { attempt: 23 }));
  assert.is(judgePrepared(report('prepared'), ofOther).outcome, 'withdraw');
});

test('R6: a member withdraws before it abandons, and abandons only when no other can commit', () => {
  assert.is(judgePrepared(report('prepared'), answers(about(), about())).outcome, 'withdraw');
  assert.is(judgePrepared(report('prepared'), answers(at('withdrawn'), at('prepared'))).outcome, 'withdraw');
  const judge = (...abouts: (AboutCluster | undefined)[]) => judgePrepared(report('withdrawn'), answers(...abouts));
  assert.is(judge(about(), at('withdrawn')).outcome, 'abandon');
  assert.equal(judge(about(), undefined), { awaited: [3] });
  assert.equal(judge(at('prepared'), at('prepared')), { awaited: [2, 3] });
});

test.run();
