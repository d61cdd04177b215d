/**
 * Runs the production call path (proposals, sessions, lanes and held replies) against groups on this thread, under
 * random faults: invalid calls, aborts, timeouts, changing or missing leaders, full disks, broken lanes, and replies
 * too long for a session to store.
 *
 * Each call must settle exactly once. A rejected command must not have been applied, a successful one must have been
 * applied once, and the handle must stay usable.
 */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { CallOptions } from '../../src/api/options.ts';
import { Prng } from '../../src/base/prng.ts';
import { LaneClient } from '../../src/coordinator/calls/lane-client.ts';
import type { Session } from '../../src/index.ts';
import { LOG_FULL, LOG_HEALTHY } from '../../src/rings/layout.ts';
import { effort } from '../support/effort.ts';
import { codeOf } from '../support/error-codes.ts';
import { FakeCluster } from '../unit/handles/fake-cluster.ts';

const RUNS = effort(6, 12);
const STEPS = 120;
const PAYLOAD_MAX = 4096;
const REPLY_MAX = 60_000;
/** A call that fails with one of these codes was never applied. */
const NOT_DONE = [
  ...['ERR_SYNOD_PAYLOAD_TOO_LARGE', 'ERR_SYNOD_CONFIG', 'ERR_SYNOD_ABORTED', 'ERR_SYNOD_FULL'],
  ...['ERR_SYNOD_TIMEOUT', 'ERR_SYNOD_DISK_FULL'],
];
/** These codes leave open whether the call was applied. */
const IN_DOUBT = ['ERR_SYNOD_OUTCOME_UNKNOWN', 'ERR_SYNOD_REPLY_EVICTED', 'ERR_SYNOD_SESSION_EXPIRED'];
/** The codes of calls that were still queued when their session broke or was closed. */
const NOT_SENT = ['ERR_SYNOD_INVARIANT', 'ERR_SYNOD_CLOSED'];
const BREAKAGE = new Error('a ring makes no sense');

class Chaos {
  readonly outcomes = new Map<number, string>();
  readonly #prng: Prng;
  readonly #fake: FakeCluster;
  #sessions: Session[] = [];
  #next = 1;
  /** Lanes that throw at their next poll. */
  readonly #broken = new WeakSet<LaneClient>();

  constructor(fake: FakeCluster, seed: number) {
    this.#fake = fake;
    this.#prng = new Prng(seed);
    for (const { machine } of fake.groups.flatMap(({ replicas }) => replicas)) {
      const apply = machine.apply.bind(machine);
      machine.apply = (command, reply) => {
        const id = command.words[command.offset >> 2];
        apply(command, reply);
        // The reply depends only on the command, so that replicas agree.
        reply.length = id % 5 === 0 ? REPLY_MAX : 4;
      };
    }
  }

  async run(): Promise<void> {
    const { poll } = LaneClient.prototype;
    const broken = this.#broken;
    LaneClient.prototype.poll = function (onCompleted, limit) {
      if (broken.delete(this)) throw BREAKAGE;
      return poll.call(this, onCompleted, limit);
    };
    try {
      for (let step = 0; step < STEPS; step++) await this.#step();
      await this.#open();
      await this.#fake.until(() => this.outcomes.size === this.#next - 1);
    } finally {
      LaneClient.prototype.poll = poll;
    }
  }

  async #step(): Promise<void> {
    const below = (count: number): number => this.#prng.range(0, count);
    const { cluster, groups } = this.#fake;
    const group = groups[below(groups.length)];
    const action = below(22);
    if (action < 9)
      for (let n = below(60); n >= 0; n--) this.#call((command, options) => cluster.propose(`k${n}`, command, options));
    else if (action < 11) await new Promise((resolve) => setImmediate(resolve));
    else if (action === 11) group.leader = -1;
    else if (action < 15) group.elect(below(3));
    else if (action === 15) await this.#open();
    else if (action === 16) this.#sessions.pop()?.close();
    else if (action === 17) this.#sessions.pop()?.detach();
    else if (action === 18) this.#breakLane();
    else if (action > 19)
      for (const { status } of group.replicas) status.setLogState(below(2) === 0 ? LOG_FULL : LOG_HEALTHY);
    else for (const session of this.#sessions) this.#call((command, options) => session.propose(command, options));
  }

  async #open(): Promise<void> {
    for (const group of this.#fake.groups) {
      if (group.leader < 0) group.elect(0);
      for (const { status } of group.replicas) status.setLogState(LOG_HEALTHY);
    }
    await this.#fake.cluster.session({ key: `s${this.#next}` }).then(
      (session) => this.#sessions.push(session),
      (error: Error) => assert.is(error.cause, BREAKAGE, `only a broken lane keeps a session from opening: ${error}`),
    );
  }

  #call(propose: (command: Uint8Array, options?: CallOptions) => Promise<Uint8Array>): void {
    const below = (count: number): number => this.#prng.range(0, count);
    const id = this.#next++;
    const isTooLarge = below(20) === 0;
    const command = new Uint8Array(isTooLarge ? PAYLOAD_MAX + 1 : 4 * (1 + below(200)));
    new DataView(command.buffer).setInt32(0, id, true);
    const controller = new AbortController();
    const options = [
      undefined,
      {},
      { timeout: 60_000 },
      { signal: controller.signal },
      { timeout: 1 + below(5) },
      { timeout: 'x' as unknown as number },
    ];
    const promise = propose(command, options[below(below(10) === 0 ? 6 : 5)]);
    if (below(8) === 0) queueMicrotask(() => controller.abort());
    void codeOf(promise.then((reply) => assert.is(new DataView(reply.buffer).getInt32(0, true), id))).then((code) => {
      assert.not(this.outcomes.has(id), 'a call is settled once');
      this.outcomes.set(id, code);
    });
  }

  #breakLane(): void {
    const { poll } = LaneClient.prototype;
    const broken = this.#broken;
    LaneClient.prototype.poll = function (onCompleted, limit) {
      LaneClient.prototype.poll = poll;
      broken.add(this);
      return poll.call(this, onCompleted, limit);
    };
  }
}

const test = suite('property/calls');

test('each call settles exactly once with its true outcome, and the handle stays usable', async () => {
  await fc.assert(
    fc.property(fc.nat(), async (seed) => {
      await FakeCluster.run(
        async (fake) => {
          const chaos = new Chaos(fake, seed);
          await chaos.run();
          const timesOf = (id: number): number =>
            Math.max(...fake.groups.map(({ replicas }) => replicas[0].machine.applied.get(id) ?? 0));
          for (const [id, code] of chaos.outcomes) {
            const times = timesOf(id);
            assert.ok(times <= 1, `${id} was applied ${times} times`);
            if (code === 'resolved') assert.is(times, 1, `${id} was answered`);
            else if (NOT_DONE.includes(code)) assert.is(times, 0, `${id} was refused: ${code}`);
            else assert.ok(IN_DOUBT.includes(code) || NOT_SENT.includes(code), `${id} ended as ${code}`);
          }
          assert.is(await codeOf(fake.cluster.propose('last', Uint8Array.of(0, 0, 0, 127))), 'resolved');
        },
        2,
        { payloadBytesMax: PAYLOAD_MAX, waitersMax: 100 },
      );
    }),
    { numRuns: RUNS },
  );
});

test.run();
