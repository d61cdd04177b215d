/**
 * Runs the core under random interleavings, with lost, duplicated and reordered messages, delayed disk writes, crashes
 * and uneven clocks. After every call, all checks of invariants.ts must hold, and every applied value must be chosen
 * according to the disks. Once the faults end, all replicas must converge and choose new values.
 *
 * Elections must satisfy C1, C2, C3 and C4, and every recovery Y1, Y2 and Y3. The members change meanwhile. Each epoch
 * has one configuration (I25), begins after the first stop-sign (L7, P19, Y4) with an empty window and its own phase 1
 * (M5, M7, M14, M17, Y5), and takes only chosen values from other epochs (M19). A leader that proposed a stop-sign
 * confirms no read (M11, H3, Q4). An idle replica quiesces only when it has caught up (Z1, Z2, Z4).
 */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Quorums } from '../../src/paxos/quorum.ts';
import { effort } from '../support/effort.ts';
import { FaultyCore } from '../support/faulty-core.ts';

const test = suite('property/core');
const HEALING_ROUNDS_MAX = 400;
const PATIENCE_ROUNDS = 50;

type Event = readonly [verb: string, a: number, b: number];

const number = fc.nat(9999);
const event = (verb: string): fc.Arbitrary<Event> => fc.tuple(fc.constant(verb), number, number);
const schedule = fc.array(
  fc.oneof(
    { weight: 12, arbitrary: event('deliver') },
    { weight: 6, arbitrary: event('persist') },
    { weight: 4, arbitrary: event('propose') },
    { weight: 3, arbitrary: event('tick') },
    { weight: 3, arbitrary: event('round') },
    { weight: 2, arbitrary: event('repeat') },
    { weight: 2, arbitrary: event('lose') },
    { weight: 2, arbitrary: event('read') },
    { weight: 1, arbitrary: event('crash') },
    { weight: 2, arbitrary: event('change') },
    { weight: 2, arbitrary: event('enter') },
    { weight: 1, arbitrary: event('forget') },
  ),
  { minLength: 40, maxLength: 160, size: 'max' },
);

function apply(cluster: FaultyCore, [verb, a, b]: Event): void {
  if (verb === 'deliver') for (let n = 1 + (b % 6); n > 0; n--) cluster.deliver(a % 3 === 0 ? a : 0);
  else if (verb === 'persist') cluster.persist(a, 1 + (b % 5));
  else if (verb === 'propose') for (let n = 1 + (b % 3); n > 0; n--) cluster.propose(a);
  else if (verb === 'tick') for (let n = 1 + (b % 12); n > 0; n--) cluster.tick(a);
  else if (verb === 'round') cluster.settle();
  else if (verb === 'repeat') cluster.deliver(a, true);
  else if (verb === 'lose') cluster.lose(a);
  else if (verb === 'read') cluster.beginRead(a);
  else if (verb === 'change') cluster.changeVoters(a);
  else if (verb === 'enter') cluster.enter(a);
  else if (verb === 'forget') cluster.forget(a, b);
  else cluster.crash(a, b % 3);
}

/** Delivers all messages until every replica has applied a new value. */
function heal(cluster: FaultyCore): void {
  let target = -1;
  for (let round = 0; round < HEALING_ROUNDS_MAX; round++) {
    cluster.settle();
    if (cluster.members.some(({ replica }) => replica.state.isRejoining)) continue;
    const watermarks = cluster.members.map(({ replica }) => replica.commitWatermark);
    if (target >= 0 && watermarks.every((watermark) => watermark >= target)) return;
    // A proposal in an epoch that has ended is void, so it is repeated.
    if (target >= 0 && round % PATIENCE_ROUNDS !== 0) continue;
    const epochs = cluster.members.map(({ replica }) => replica.state.configuration.epoch);
    const isNewest = (_: unknown, index: number): boolean => epochs[index] === Math.max(...epochs);
    const leader = cluster.members.findIndex((member, index) => member.replica.canPropose && isNewest(member, index));
    if (leader < 0) continue;
    const slot = cluster.members[leader]?.replica.state.window.nextSlot ?? 0;
    cluster.propose(leader);
    target = slot + 1;
  }
  assert.unreachable('a healed group makes progress');
}

const GROUPS: readonly [name: string, quorums: Quorums, runs: number][] = [
  ['three members', new Quorums(3), effort(200, 500)],
  ['five members', new Quorums(5), effort(80, 200)],
  ['four members that prepare by three and accept by two', new Quorums(4, 3, 2), effort(80, 250)],
  ['a member alone', new Quorums(1), 20],
];

for (const [name, quorums, numRuns] of GROUPS) {
  test(`${name}: one value is chosen per slot, no durable state is lost, and progress resumes after the faults`, async () => {
    let chosen = 0;
    let leaderships = 0;
    let reads = 0;
    let rejoined = 0;
    let changes = 0;
    await fc.assert(
      fc.property(schedule, (events) => {
        const cluster = new FaultyCore(quorums);
        for (const item of events) apply(cluster, item);
        heal(cluster);
        chosen += cluster.oracle.chosenCount;
        leaderships += cluster.leaderships;
        reads += cluster.confirmedReads;
        rejoined += cluster.forgotten;
        changes += cluster.oracle.epochs.length - 1;
      }),
      { numRuns },
    );
    assert.ok(chosen > numRuns && leaderships > numRuns && reads > 0, `${chosen} ${leaderships} ${reads}: not vacuous`);
    assert.ok(changes > numRuns / 10 || quorums.memberCount < 3, `${changes} changes of members: not vacuous`);
    assert.ok(rejoined > 0 || quorums.memberCount === 1, 'members that forgot came back');
  });
}

test.run();
