/** What calls hear that were not answered in time, or cannot be: a sure word where no worker took the command. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SynodError } from '../../../../src/base/errors.ts';
import { Proposals } from '../../../../src/coordinator/calls/proposals.ts';
import { FakeGroup } from './fake-group.ts';
import {
  BIG,
  big,
  bytes,
  FITTING,
  jobEnd,
  NO_TIMEOUT,
  open,
  passes,
  SMALL_LANE,
  settle,
  taken,
  turn,
  WAITING_MAX,
  watch,
} from './proposals-fixture.ts';

const test = suite('proposals: time');

test('queued calls are rejected at once when the shard stops accepting commands', async () => {
  const fixture = open(SMALL_LANE);
  const calls = Array.from({ length: FITTING + 1 }, () => watch(fixture.proposals.propose(big())));
  fixture.refusal = new SynodError('ERR_SYNOD_DISK_FULL', 'full');
  await settle(fixture);
  fixture.refusal = undefined;
  assert.equal([calls[0]?.outcome.slice(0, 5), calls.at(-1)?.outcome], ['reply', 'ERR_SYNOD_DISK_FULL']);
});

test('commands in the lane are rejected too, unless a worker took them or the caller relies on their numbers', async () => {
  const codes: string[] = [];
  for (const keepsNumbers of [false, true]) {
    const fixture = open();
    fixture.proposals.keepsNumbers = keepsNumbers;
    const first = watch(fixture.proposals.propose(bytes(1, 0, 0, 0)));
    await taken(fixture);
    const second = watch(fixture.proposals.propose(bytes(2, 0, 0, 0)));
    await jobEnd();
    fixture.refusal = new SynodError('ERR_SYNOD_DISK_FULL', 'full');
    fixture.proposals.poll();
    fixture.refusal = undefined;
    await settle(fixture);
    await turn();
    codes.push(first.outcome, second.outcome);
  }
  assert.equal(codes, ['reply of 4', 'ERR_SYNOD_DISK_FULL', 'reply of 4', 'reply of 4']);
});

test('a timeout in the queue means no effect, and one after a worker took the command means an unknown outcome', async () => {
  const fixture = open(SMALL_LANE);
  const sent = watch(fixture.proposals.propose(big(), { timeout: 1 }));
  for (let i = 1; i < FITTING; i += 1) void fixture.proposals.propose(big());
  const inLine = watch(fixture.proposals.propose(big(42), { timeout: 1 }));
  const patient = watch(fixture.proposals.propose(big(43), { timeout: 60_000 }));
  await taken(fixture);
  await passes(1);
  fixture.proposals.poll();
  await jobEnd();
  assert.is(sent.outcome, 'ERR_SYNOD_OUTCOME_UNKNOWN');
  assert.is(inLine.outcome, 'ERR_SYNOD_TIMEOUT');
  assert.is(patient.outcome, 'pending');
  await settle(fixture);
  await turn();
  assert.is(patient.outcome, `reply of ${BIG}`);
  assert.not(fixture.group.replicas[0].machine.applied.has(42));
});

test('a command that times out before any worker took it has no effect, and later commands continue', async () => {
  const fixture = open();
  const { group, proposals } = fixture;
  const first = watch(proposals.propose(bytes(1, 0, 0, 0), { timeout: 1 }));
  await taken(fixture);
  const second = watch(proposals.propose(bytes(2, 0, 0, 0), { timeout: 1 }));
  const third = watch(proposals.propose(bytes(3, 0, 0, 0)));
  await passes(1);
  proposals.poll();
  const fourth = watch(proposals.propose(bytes(4, 0, 0, 0)));
  await settle(fixture);
  await turn();
  assert.equal(
    [first, second, third, fourth].map(({ outcome }) => outcome),
    ['ERR_SYNOD_OUTCOME_UNKNOWN', 'ERR_SYNOD_TIMEOUT', 'reply of 4', 'reply of 4'],
  );
  assert.equal([...group.replicas[0].machine.applied.keys()], [1, 3, 4]);
});

test('a call without timeout has the configured one', async () => {
  const fixture = open(1 << 16, 1);
  const seen = watch(fixture.proposals.propose(bytes(1)));
  const longer = watch(fixture.proposals.propose(bytes(2), { timeout: 60_000 }));
  await taken(fixture);
  await passes(1);
  fixture.proposals.poll();
  await turn();
  assert.is(seen.outcome, 'ERR_SYNOD_OUTCOME_UNKNOWN');
  assert.is(longer.outcome, 'pending');
  await settle(fixture);
});

test('a late deadline is still met after earlier ones have passed', async () => {
  const fixture = open();
  const early = watch(fixture.proposals.propose(bytes(1), { timeout: 1 }));
  const late = watch(fixture.proposals.propose(bytes(2), { timeout: 8 }));
  await taken(fixture);
  await passes(1);
  fixture.proposals.poll();
  await passes(8);
  fixture.proposals.poll();
  await jobEnd();
  assert.is(early.outcome, 'ERR_SYNOD_OUTCOME_UNKNOWN');
  assert.is(late.outcome, 'ERR_SYNOD_OUTCOME_UNKNOWN');
});

test('a reply that arrives after its timeout does not affect other calls', async () => {
  const fixture = open();
  const gaveUp = watch(fixture.proposals.propose(bytes(1, 0, 0, 0), { timeout: 1 }));
  const other = watch(fixture.proposals.propose(bytes(2, 0, 0, 0)));
  await taken(fixture);
  await passes(1);
  fixture.proposals.poll();
  await settle(fixture);
  await turn();
  assert.equal([gaveUp.outcome, other.outcome], ['ERR_SYNOD_OUTCOME_UNKNOWN', 'reply of 4']);
  assert.is(fixture.proposals.pending, 0);
});

test('the next worker does not run a query that has timed out, and answers the later ones', async () => {
  const group = new FakeGroup();
  const lane = group.lane('reads');
  group.elect(0);
  lane.route(0, group.serial);
  const proposals = new Proposals(lane, NO_TIMEOUT, WAITING_MAX);
  const ran: number[] = [];
  const [first, next] = group.replicas;
  next.machine.query = (query, reply) => {
    ran.push(query.bytes[query.offset]);
    reply.length = query.length;
  };
  const calls = [watch(proposals.propose(bytes(1), { timeout: 1 })), watch(proposals.propose(bytes(2, 2)))];
  await jobEnd();
  // The first worker takes both queries, and never answers.
  const [tap] = first.taps;
  assert.ok(tap.refresh(0, group.serial) && tap.reader.take(1 << 16) && tap.reader.confirm());
  await passes(1);
  proposals.poll();
  group.elect(1);
  lane.route(1, group.serial);
  assert.is(lane.writer.inFlight, 1, 'its space in the lane is free');
  calls.push(watch(proposals.propose(bytes(3, 3, 3))));
  await settle({ group, proposals, refusal: undefined });
  assert.equal(ran, [2, 3]);
  assert.equal(
    calls.map(({ outcome }) => outcome),
    ['ERR_SYNOD_TIMEOUT', 'reply of 2', 'reply of 3'],
  );
  assert.is(proposals.pending, 0);
});

test.run();
