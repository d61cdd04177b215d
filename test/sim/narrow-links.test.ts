/** Offers far more than the links can carry. They stay connected and lose nothing. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { ACCEPT, LEARNED, M_KIND, M_SLOT, M_VALUE_LENGTH, MESSAGE_FIELDS } from '../../src/paxos/message.ts';
import { decodeFrame } from '../../src/transport/frame.ts';
import { effort } from '../support/effort.ts';
import { NO_FAULTS } from './faults.ts';
import { type SimOptions, Simulator } from './simulator.ts';

const TICKS = 1500;
/** A large command takes up to 30 ticks, which is longer than the least retry timeout. */
const BYTES_PER_TICK = 200;
/** A member that restarts at the end may need a snapshot, which has up to 256 KiB. */
const SNAPSHOT_TICKS = Math.ceil((1 << 18) / BYTES_PER_TICK);
const FAULTS = { ...NO_FAULTS, realTiming: 1, distanceTicks: 3, largeCommand: 0.3, linkBytesPerTick: BYTES_PER_TICK };

/** Returns the value bytes that were sent before the load ended, with and without copies, and who led at each tick. */
function play(seed: number, shape: Partial<SimOptions>, transferTick = -1) {
  const message = new Float64Array(MESSAGE_FIELDS);
  const seen = new Set<string>();
  const bytes = { all: 0, first: 0 };
  const leaders: number[] = [];
  let isLoaded = true;
  const { violation, acknowledgedLeast } = new Simulator({
    ...{ seed, ticks: TICKS, replicas: 3, clients: 3, swarm: false, faults: FAULTS, ...shape },
    extraHealTicks: SNAPSHOT_TICKS,
    onFrame(to, words, start) {
      decodeFrame(words, start, to, message);
      if (!isLoaded || (message[M_KIND] !== ACCEPT && message[M_KIND] !== LEARNED)) return;
      const value = `${to} ${message[M_SLOT]}`;
      bytes.all += message[M_VALUE_LENGTH];
      if (!seen.has(value)) bytes.first += message[M_VALUE_LENGTH];
      seen.add(value);
    },
    onTick(tick, members) {
      isLoaded = tick < TICKS;
      const leader = members.find(({ life }) => life?.groups[0].driver.replica.isLeader);
      if (isLoaded && leader !== undefined && leader.index !== leaders.at(-1)) leaders.push(leader.index);
      if (tick === transferTick) leader?.life?.host.group(0)?.driver.transfer(2, true);
    },
  }).run();
  assert.is(violation, '', `seed ${seed}`);
  return { bytes, leaders, acknowledgedLeast };
}

const test = suite('sim narrow links');

for (const nodes of [false, true])
  test(`each value crosses a link once, the leader stays, and calls succeed${nodes ? ' at every node' : ''}`, () => {
    for (let seed = 1; seed <= effort(2, 10); seed++) {
      const { bytes, leaders, acknowledgedLeast } = play(seed, { nodes });
      const text = `seed ${seed}: ${JSON.stringify({ bytes, leaders, acknowledgedLeast })}`;
      assert.ok(bytes.all <= 1.05 * bytes.first, text);
      assert.ok(bytes.first >= 0.7 * 2 * TICKS * BYTES_PER_TICK, text);
      assert.ok(leaders.length === 1 && acknowledgedLeast > 10, text);
    }
  });

test('a transfer takes effect', () => {
  for (let seed = 1; seed <= effort(2, 10); seed++) assert.equal(play(seed, {}, 500).leaders, [0, 2], `seed ${seed}`);
});

test.run();
