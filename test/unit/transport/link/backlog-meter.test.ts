/** The probes that measure how long values wait in a link. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import {
  BacklogMeter,
  CLEAR_PROBE_MS,
  HOLD_MS,
  PROBE_BYTES,
  PROBE_MS,
  QUIET_MS,
} from '../../../../src/transport/link/backlog-meter.ts';

/** Runs `story` with a meter whose clock and interval timer are virtual. */
function withMeter(story: (kit: ReturnType<typeof make>) => void): () => void {
  return () => {
    const { setInterval, clearInterval } = globalThis;
    const kit = make();
    const start = (turn: () => void, ms: number) => {
      Object.assign(kit.link, { turn, everyMs: ms, turnAt: kit.link.now + ms });
      return { unref: () => 1 };
    };
    Object.assign(globalThis, { setInterval: start, clearInterval: () => (kit.link.turn = undefined) });
    try {
      story(kit);
    } finally {
      Object.assign(globalThis, { setInterval, clearInterval });
    }
  };
}

function make() {
  const link = {
    ...{ now: 5000, backlogMs: 0, silentMs: 0, leastMs: 0, isRingSent: true, pings: [] as number[] },
    ...{ everyMs: 0, turnAt: 0 },
    turn: undefined as (() => void) | undefined,
  };
  const meter = new BacklogMeter({
    now: () => link.now,
    mark: () => {},
    ping: () => link.isRingSent && link.pings.push(link.now) > 0,
    silentMs: () => link.silentMs,
    leastRoundTripMs: () => link.leastMs,
    publish: (ms) => void (link.backlogMs = ms),
  });
  const pass = (ms: number): number => {
    for (let left = ms; left > 0; left -= PROBE_MS) {
      link.now += PROBE_MS;
      if (link.now < link.turnAt) continue;
      link.turnAt += link.everyMs;
      link.turn?.();
    }
    return link.backlogMs;
  };
  const pong = (): void => meter.onRoundTrip(1000 * (link.now - (link.pings.at(-1) as number)));
  return { link, meter, pass, pong };
}

const test = suite('transport/link/backlog-meter');

test(
  'a fast link has no backlog, and its timer stops with its traffic',
  withMeter(({ link, meter, pass, pong }) => {
    meter.onTraffic(PROBE_BYTES - 1);
    assert.is(link.turn, undefined);
    meter.onTraffic(1);
    pass(PROBE_MS);
    pong();
    assert.equal([pass(PROBE_MS), link.turn, link.pings.length], [0, undefined, 1]);
  }),
);

test(
  'a busy link without a backlog is probed less often, until a probe finds one',
  withMeter(({ link, meter, pass, pong }) => {
    const flow = (ms: number): number => {
      for (let left = ms; left > 0; left -= PROBE_MS) {
        meter.onTraffic(PROBE_BYTES);
        pass(PROBE_MS);
      }
      return link.backlogMs;
    };
    flow(PROBE_MS);
    pong();
    assert.equal([flow(CLEAR_PROBE_MS - PROBE_MS), link.pings.length], [CLEAR_PROBE_MS, 1]);
    assert.equal([flow(PROBE_MS + 300), link.pings.length], [300, 2]);
    pong();
    assert.equal([flow(PROBE_MS), link.pings.length], [300, 3]);
  }),
);

test(
  'the backlog covers the ring and the socket, less the distance, and is held after the pong',
  withMeter(({ link, meter, pass, pong }) => {
    Object.assign(link, { isRingSent: false, leastMs: 100 });
    meter.onTraffic(PROBE_BYTES);
    assert.equal([pass(PROBE_MS + 400), link.pings], [300, []]);
    link.isRingSent = true;
    pass(200);
    meter.onRoundTrip(300_000);
    assert.is(pass(200), 700, 'the pong of an earlier ping proves nothing');
    pong();
    assert.equal([pass(HOLD_MS - PROBE_MS), pass(PROBE_MS)], [700, 0]);
  }),
);

test(
  'a silent peer and a closed connection have no backlog',
  withMeter(({ link, meter, pass }) => {
    meter.onTraffic(PROBE_BYTES);
    link.silentMs = QUIET_MS + 1;
    assert.is(pass(600), 0);
    link.silentMs = 0;
    assert.is(pass(PROBE_MS), 600);
    meter.reset();
    assert.equal([link.backlogMs, link.turn], [0, undefined]);
  }),
);

test.run();
