/** The duty cycle of a thread under a clock that the test holds. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { IDLE_MS, PARK_US_MAX } from '../../../../src/base/limits.ts';
import { CLOCK_INDEX, WorkerLoop } from '../../../../src/replica/worker/event-loop.ts';
import type { GroupScheduler } from '../../../../src/replica/worker/scheduler.ts';
import type { Sleeper } from '../../../../src/rings/doorbell.ts';
import {
  WORKER_CLOCK_WORD,
  WORKER_CONTROL_WORD,
  WORKER_HEARTBEAT_WORD,
  WORKER_STOP_WORD,
  WORKER_WORDS,
} from '../../../../src/rings/layout.ts';

const TICK_MS = 10;

/** An agent whose host and ports write down what is asked of them; `plan` runs before each clock read of `run`. */
function make() {
  const block = new SharedArrayBuffer(WORKER_WORDS * 4);
  const words = new Int32Array(block);
  const clockMs = new Float64Array(1);
  const calls: string[] = [];
  const parks: number[] = [];
  const world = {
    work: [] as number[],
    completed: 0,
    onWork: (): void => {},
    onPrepare: (): void => {},
    onClock: (): void => {},
    onPark: (): void => {},
  };
  const host = {
    isQuiet: false,
    groups: [] as object[],
    doWork: () => {
      calls.push('work');
      world.onWork();
      return world.work.shift() ?? 0;
    },
    tick: () => calls.push('tick'),
    paused: () => calls.push('paused'),
    takeCompleted: () => {
      const completed = world.completed;
      world.completed = 0;
      return completed;
    },
  };
  const sleeper = {
    prepare: () => {
      calls.push('prepare');
      world.onPrepare();
    },
    cancel: () => calls.push('cancel'),
    park: (timeoutUs: number) => {
      calls.push('park');
      parks.push(timeoutUs);
      world.onPark();
    },
  };
  const agent = new WorkerLoop(host as unknown as GroupScheduler, {
    block,
    sleeper: sleeper as unknown as Sleeper,
    readClock: () => world.onClock(),
    clockMs,
    onControl: () => calls.push('control'),
    ringClient: () => calls.push('ring'),
    report: () => calls.push('report'),
    tickMs: TICK_MS,
    pauseMs: 200,
  });
  const stop = (): void => void Atomics.store(words, WORKER_STOP_WORD, 1);
  /** Calls made by one turn at `ms`. */
  const turnAt = (ms: number): string[] => {
    calls.length = 0;
    clockMs[0] = ms;
    agent.turn();
    return [...calls];
  };
  return { agent, host, words, clockMs, calls, parks, world, stop, turnAt };
}

/** An agent that ran until its first turn was over, so that its clock is set: the next tick is due at 10 ms. */
function started() {
  const parts = make();
  parts.world.onWork = parts.stop;
  parts.agent.run();
  parts.world.onWork = () => {};
  parts.calls.length = 0;
  return parts;
}

const count = (calls: string[], name: string): number => calls.filter((call) => call === name).length;

const test = suite('replica/worker/event-loop');

test('STOP ends the loop before the next iteration', () => {
  const { agent, calls, stop } = make();
  stop();
  agent.run();
  assert.equal(calls, []);
});

test('with cold records, a late iteration runs the ticks of one heartbeat, but at most five', () => {
  const ticksOf = (hasCold: boolean, heartbeatTicks: number): number => {
    const { host, turnAt } = started();
    const replica = { state: { timing: { heartbeatTicks } } };
    host.groups.push({ driver: { applier: { paged: { pager: { hasCold } } }, replica } });
    return count(turnAt(1000), 'tick');
  };
  assert.equal([ticksOf(false, 5), ticksOf(true, 1), ticksOf(true, 3), ticksOf(true, 20)], [2, 2, 3, 5]);
});

test('each iteration updates the heartbeat', () => {
  const { words, turnAt } = started();
  const before = words[WORKER_HEARTBEAT_WORD];
  turnAt(0);
  turnAt(0);
  assert.is(words[WORKER_HEARTBEAT_WORD], before + 2);
});

test('control messages are checked in the first iteration, then once per notification', () => {
  const { words, turnAt } = make();
  assert.is(count(turnAt(0), 'control'), 1, 'what was posted before the start');
  assert.is(count(turnAt(0), 'control'), 0);
  Atomics.add(words, WORKER_CONTROL_WORD, 3);
  assert.equal([count(turnAt(0), 'control'), count(turnAt(0), 'control')], [1, 0]);
});

test('a tick per 10 ms of the clock, with one report', () => {
  const { turnAt } = started();
  const ticks = [9.9, 10, 10, 19.9, 20.5, 30].map((ms) => {
    const calls = turnAt(ms);
    assert.is(count(calls, 'report'), count(calls, 'tick'));
    return count(calls, 'tick');
  });
  assert.equal(ticks, [0, 1, 0, 0, 1, 1]);
});

test('a stalled thread catches up on at most two ticks', () => {
  const { turnAt } = started();
  const stalled = turnAt(5000);
  assert.equal([count(stalled, 'paused'), count(stalled, 'tick'), count(stalled, 'report')], [1, 2, 1]);
  assert.equal([count(turnAt(5009), 'tick'), count(turnAt(5010), 'tick')], [0, 1]);
});

test('the client is woken once when any group has completed something', () => {
  const { world, turnAt } = started();
  assert.is(count(turnAt(0), 'ring'), 0);
  world.completed = 3;
  assert.is(count(turnAt(0), 'ring'), 1);
  assert.is(count(turnAt(0), 'ring'), 0);
});

test('an iteration runs in this order: clock, control, work, ticks, doorbell', () => {
  const { words, world, turnAt, calls } = started();
  world.onClock = () => calls.push('clock');
  Atomics.add(words, WORKER_CONTROL_WORD, 1);
  world.completed = 1;
  assert.equal(turnAt(10), ['clock', 'control', 'work', 'report', 'tick', 'ring']);
});

test('an idle thread polls its sources again before it parks until the next tick', () => {
  const { agent, calls, parks, world, clockMs, stop } = make();
  let reads = 0;
  world.onClock = () => {
    clockMs[0] = reads === 0 ? 0 : 4;
    reads += 1;
  };
  world.onPark = stop;
  agent.run();
  assert.equal(calls.slice(-3), ['prepare', 'work', 'park']);
  assert.equal(parks, [6000]);
});

test('a park is never empty, and never longer than the stall limit', () => {
  const { agent, parks, world, clockMs, stop } = make();
  let turn = 0;
  world.onClock = () => {
    turn += 1;
    // The tick of turn 1 is due 10 ms later; a clock that goes back makes it due later than PARK_US_MAX.
    clockMs[0] = turn === 2 ? -5000 : turn === 3 ? 9.99 : 0;
  };
  world.onPark = () => {
    if (parks.length === 2) stop();
  };
  agent.run();
  assert.equal(parks, [PARK_US_MAX, 100]);
});

test('a thread with only quiesced groups sleeps through many ticks, and delivers them together until one wakes', () => {
  for (const wakesAt of [0, 3]) {
    const { agent, host, calls, parks, world, clockMs, stop } = make();
    host.isQuiet = true;
    const { tick } = host;
    host.tick = () => {
      if (count(calls, 'tick') + 1 === wakesAt) host.isQuiet = false;
      return tick();
    };
    world.onPark = () => {
      clockMs[0] += IDLE_MS;
      stop();
    };
    agent.run();
    assert.equal(parks, [IDLE_MS * 1000]);
    assert.is(count(calls, 'tick'), wakesAt || IDLE_MS / TICK_MS - 1, 'the last one is left to the next turn');
    assert.is(count(calls, 'paused'), 0);
  }
});

test('a group that wakes while the thread goes to sleep, and waits for its leader, has its next tick in time', () => {
  const { agent, host, parks, world, stop } = make();
  host.isQuiet = true;
  world.onPrepare = () => {
    world.onWork = () => {
      host.isQuiet = false;
    };
  };
  world.onPark = stop;
  agent.run();
  assert.equal(parks, [TICK_MS * 1000]);
});

test('work that arrives while the thread goes to sleep keeps it awake', () => {
  const { agent, calls, world, stop } = make();
  world.onPrepare = () => {
    world.work = [1];
    world.onWork = stop;
  };
  agent.run();
  assert.equal(calls.slice(-3), ['prepare', 'work', 'cancel']);
});

test('a control message or STOP keeps the thread awake', () => {
  for (const word of [WORKER_CONTROL_WORD, WORKER_STOP_WORD]) {
    const { agent, words, calls, world, stop } = make();
    world.onPrepare = () => {
      Atomics.add(words, word, 1);
      world.onClock = stop;
    };
    agent.run();
    assert.is(count(calls, 'park'), 0);
    assert.ok(count(calls, 'cancel') > 0);
    assert.is(count(calls, 'cancel'), count(calls, 'prepare'));
  }
});

test('a thread with work does not park', () => {
  const { agent, calls, world, stop } = make();
  world.work = [1, 1, 1, 1];
  world.onWork = () => {
    if (count(calls, 'work') === 4) stop();
  };
  agent.run();
  assert.is(count(calls, 'prepare'), 0);
});

test('the clock reading is stored in the worker block', () => {
  assert.is(CLOCK_INDEX * 8, WORKER_CLOCK_WORD * 4);
});

test.run();
