/** Three cores, joined by links that keep their order and carry one value at a time, each at its own speed. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import * as M from '../../src/paxos/message.ts';
import { TIMING } from '../support/core.ts';
import { CoreGroup, ofKind } from '../support/core-group.ts';
import { effort } from '../support/effort.ts';

const carriesValue = ofKind(M.ACCEPT, M.LEARNED);

class SlowGroup extends CoreGroup {
  /** The values on their way to each member, and the number that have been sent to it. */
  readonly queues: { message: Float64Array; dueTick: number }[][] = [[], [], []];
  readonly carried = [0, 0, 0];
  readonly #backlogs = [0, 0, 0];
  readonly #valueTicks: readonly number[];
  serial = 1;
  #tick = 0;

  constructor(valueTicks: readonly number[]) {
    super(3);
    this.#valueTicks = [1, ...valueTicks];
  }

  run(ticks: number): void {
    for (let n = 0; n < ticks; n++) {
      this.#exchange();
      this.#tick += 1;
      for (const [m, queue] of this.queues.entries()) {
        while (queue[0]?.dueTick <= this.#tick) this.deliver(queue.splice(0, 1)[0].message);
        if (m === 0) continue;
        this.replicas[0].inputs.setLink(m, this.serial, this.#backlogs[m]);
        this.replicas[m].inputs.setLink(0, this.serial, this.#backlogs[m]);
      }
      this.#exchange();
      for (let m = 0; m < 3; m++) this.tick(m);
    }
  }

  #exchange(): void {
    this.settle((message) => !carriesValue(message));
    for (const message of this.take()) {
      const to = message[M.M_TO];
      const dueTick = Math.max(this.#tick, this.queues[to].at(-1)?.dueTick ?? 0) + this.#valueTicks[to];
      this.queues[to].push({ message, dueTick });
      this.#backlogs[to] = Math.max(this.#backlogs[to], dueTick - this.#tick);
      this.carried[to] += 1;
    }
  }
}

const check = <T>(property: fc.Property<T>): Promise<void> => fc.assert(property, { numRuns: effort(30, 500) });
const speeds = (most: number) => fc.array(fc.integer({ min: 1, max: most }), { minLength: 2, maxLength: 2 });
const pauses = fc.array(fc.nat(20), { minLength: 1, maxLength: 8 });

const test = suite('property: slow links');

test('a live link carries each value once, however slow it is (P30, K13)', async () => {
  await check(
    fc.property(speeds(60), pauses, (valueTicks, gaps) => {
      const group = new SlowGroup(valueTicks);
      for (const gap of gaps) {
        group.propose();
        group.run(gap);
      }
      group.run(60 * gaps.length + 20);
      assert.equal(group.carried, [0, gaps.length, gaps.length]);
      for (const { commitWatermark } of group.replicas) assert.is(commitWatermark, gaps.length);
    }),
  );
});

test('a loss that leaves evidence is repaired without a timeout (P29, N11)', async () => {
  const losses = fc.constantFrom('no room', 'new link', 'gap');
  await check(
    fc.property(losses, fc.integer({ min: 2, max: 4 }), fc.nat(), (loss, count, pick) => {
      const group = new SlowGroup([1, 1]);
      const slot = pick % (loss === 'gap' ? count - 1 : count);
      for (let n = 0; n < count; n++) group.propose();
      group.take((message) => (loss === 'gap' ? message[M.M_SLOT] === slot : message[M.M_SLOT] >= slot));
      if (loss === 'new link') group.serial += 1;
      if (loss === 'no room') for (let lost = slot; lost < count; lost++) group.replicas[0].inputs.onUnsent(1, lost);
      group.run(TIMING.retryTicks - 1);
      assert.is(group.replicas[0].commitWatermark, count);
    }),
  );
});

test('a transfer under load makes its successor the next leader (C8, C9)', async () => {
  await check(
    fc.property(speeds(30), pauses, fc.constantFrom(1, 2), (valueTicks, gaps, successor) => {
      const group = new SlowGroup(valueTicks);
      for (const gap of gaps) {
        group.propose();
        group.run(gap);
      }
      group.act(0, (replica) => replica.transfer(successor, true));
      for (let tick = 0; tick < 30 * gaps.length + 20; tick++) {
        assert.not(group.replicas[0].canPropose);
        group.run(1);
      }
      const leaderships = group.replicas.map(({ state }) => state.leadershipSerial);
      assert.equal(leaderships, successor === 1 ? [1, 1, 0] : [1, 0, 1]);
      assert.ok(group.replicas[successor].canPropose);
    }),
  );
});

test.run();
