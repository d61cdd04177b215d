/** Runs a browser's script that reads server-sent events, with virtual time and connections that the test controls. */
import { runInNewContext } from 'node:vm';
import * as assert from 'uvu/assert';

interface Connection {
  isClosed: boolean;
  onmessage(event: { data: string }): void;
  onerror(): void;
}

/** Checks that `script` reports a failed or silent connection through `isOffline`, and replaces it by exactly one. */
export function checkReconnection(script: string, globals: object, isOffline: () => boolean): void {
  const connections: Connection[] = [];
  const timers = new Set<{ at: number; run(): void }>();
  let now = 0;
  runInNewContext(script, {
    ...globals,
    EventSource: class {
      isClosed = false;
      constructor() {
        connections.push(this as unknown as Connection);
      }
      addEventListener() {}
      close() {
        this.isClosed = true;
      }
    },
    setTimeout(run: () => void, ms: number) {
      const timer = { at: now + ms, run };
      timers.add(timer);
      return timer;
    },
    clearTimeout: (timer: never) => timers.delete(timer),
  });
  const pass = (seconds: number): void => {
    for (let i = 0; i < seconds; i++) {
      now += 1000;
      for (const timer of timers) if (timer.at <= now && timers.delete(timer)) timer.run();
    }
  };
  const expectLive = (count: number): void => {
    for (let i = 0; i < 10; i++) {
      connections.at(-1)?.onmessage({ data: '{}' });
      pass(1);
      assert.is(isOffline(), false);
    }
    assert.equal(
      connections.map(({ isClosed }) => isClosed),
      [...Array(count - 1).fill(true), false],
    );
  };

  expectLive(1);
  pass(6);
  assert.ok(isOffline(), 'a silent connection is noticed');
  expectLive(2);
  connections[1].onerror();
  assert.ok(isOffline(), 'a failed connection is noticed');
  // The third connection never gets its first event.
  pass(8);
  expectLive(4);
}
