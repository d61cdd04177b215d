/** The loop polls while there is work, sleeps while there is none, and regularly yields to the event loop. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { CompletionLoop } from '../../../../src/coordinator/calls/completion-loop.ts';
import { AtomicsWaker, Doorbell, Sleeper } from '../../../../src/rings/doorbell.ts';
import { DOORBELL_ASLEEP, DOORBELL_WORDS } from '../../../../src/rings/layout.ts';
import { until } from '../../../support/until.ts';

interface Fixture {
  loop: CompletionLoop;
  doorbell: Doorbell;
  block: SharedArrayBuffer;
  /** Work that the coming turns will find. */
  work: number;
  turns: number;
}

/** A pending wait on shared memory does not keep the process alive: a timer does, until the test is over. */
async function withPump(check: (fixture: Fixture) => Promise<void>): Promise<void> {
  const alive = setInterval(() => {}, 1000);
  const block = new SharedArrayBuffer(DOORBELL_WORDS * 4);
  const waker = new AtomicsWaker(block);
  const fixture = { work: 0, turns: 0, block, doorbell: new Doorbell(block, 0, waker) } as Fixture;
  fixture.loop = new CompletionLoop(new Sleeper(block, 0, waker), () => {
    fixture.turns += 1;
    if (fixture.work === 0) return 0;
    fixture.work -= 1;
    return 1;
  });
  try {
    await check(fixture);
  } finally {
    await fixture.loop.stop();
    clearInterval(alive);
  }
}

const loopTurn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

const test = suite('coordinator/calls/completion-loop');

test('the loop keeps polling while it finds work', () =>
  withPump(async (fixture) => {
    fixture.work = 50;
    fixture.loop.start();
    while (fixture.work > 0) await fixture.loop.nextWake();
    assert.ok(fixture.turns >= 50);
  }));

test('the event loop runs between two polls', () =>
  withPump(async (fixture) => {
    fixture.work = 10;
    fixture.loop.start();
    assert.ok(fixture.work >= 9);
    await loopTurn();
    assert.ok(fixture.work > 0, 'all work was done without a turn of the loop');
  }));

test('the doorbell wakes the loop', () =>
  withPump(async (fixture) => {
    fixture.loop.start();
    let turns = fixture.turns;
    for (let ring = 0; ring < 20; ring += 1) {
      const woken = fixture.loop.nextWake();
      while (!fixture.doorbell.ring()) await loopTurn();
      await woken;
      assert.ok(fixture.turns > turns);
      turns = fixture.turns;
    }
  }));

test('the loop polls periodically even without the doorbell', () =>
  withPump(async (fixture) => {
    fixture.loop.start();
    const before = fixture.turns;
    await fixture.loop.nextWake();
    await fixture.loop.nextWake();
    assert.ok(fixture.turns > before);
  }));

test('the loop polls and stops although a ringer was terminated before its wake-up call', () =>
  withPump(async ({ loop, block }) => {
    const terminated = new Doorbell(block, 0, { park: () => {}, wake: () => {} });
    loop.start();
    assert.ok(terminated.ring());
    await loop.nextWake();
    assert.ok(terminated.ring());
    await loop.stop();
  }));

test('nextWake resolves when the loop stops, and at once afterwards', () =>
  withPump(async (fixture) => {
    fixture.loop.start();
    const waiting = fixture.loop.nextWake();
    await fixture.loop.stop();
    await waiting;
    await fixture.loop.nextWake();
    const { turns } = fixture;
    fixture.work = 1;
    await loopTurn();
    assert.is(fixture.turns, turns);
  }));

/** Answers 20 calls, one at a time, and returns the number of spins. `schedule` starts each caller's next call. */
async function spinsOf(schedule: (call: () => void) => void, callsPerReply = 1): Promise<number> {
  const block = new SharedArrayBuffer(DOORBELL_WORDS * 4);
  const waker = new AtomicsWaker(block);
  const words = new Int32Array(block);
  const state = { inFlight: 1, isAnswered: false, spins: 0 };
  const turn = (): number => {
    if (!state.isAnswered) return 0;
    Object.assign(state, { inFlight: 0, isAnswered: false });
    schedule(() => {
      state.inFlight = callsPerReply;
    });
    return 1;
  };
  const spin = (): boolean => ++state.spins < 0;
  const loop = new CompletionLoop(new Sleeper(block, 0, waker), turn, undefined, {
    inFlight: () => state.inFlight,
    spin,
  });
  const isWaiting = (): boolean => !state.isAnswered && state.inFlight > 0 && words[0] === DOORBELL_ASLEEP;
  loop.start();
  for (let call = 0; call < 20; call++) {
    await until(isWaiting);
    state.isAnswered = true;
    new Doorbell(block, 0, waker).ring();
  }
  await until(isWaiting);
  await loop.stop();
  return state.spins;
}

test('the loop spins once per call of a caller that continues directly from its reply', async () => {
  assert.is(await spinsOf((call) => void Promise.resolve().then().then().then(call)), 20);
});

test('the loop never spins for a call that an event started, or for several calls', async () => {
  assert.is(await spinsOf(setImmediate), 0);
  assert.is(await spinsOf(queueMicrotask, 2), 0);
});

test.run();
