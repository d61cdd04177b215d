/** Makes machines evict records before each outermost call, which is where a worker may do so. */
import type { KvSidecar } from '../../src/machine/hosting/sidecar.ts';
import type { KvMachine } from '../../src/machine/kv/machine.ts';
import { TestPager } from './test-pager.ts';

/** The calls that are running. While one is, it may hold addresses. */
let depth = 0;

/** Wraps methods of an object or a prototype. `before` gets the object, unless another wrapped call is running. */
export function beforeCalls<Target>(target: Target, names: (keyof Target)[], before: (self: Target) => void): void {
  for (const name of names) {
    const method = target[name] as (...args: unknown[]) => unknown;
    target[name] = function (this: Target, ...args: unknown[]) {
      if (depth === 0) before(this);
      depth += 1;
      try {
        return method.apply(this, args);
      } finally {
        depth -= 1;
      }
    } as Target[keyof Target];
  }
}

/** A run of commands shares the addresses that it has read ahead, so it counts as one call. */
export function treatRunsAsCalls(sidecar: KvSidecar): void {
  const { beginRun, endRun } = sidecar;
  let isRunning = false;
  const setRunning = (value: boolean): void => {
    depth += Number(value) - Number(isRunning);
    isRunning = value;
  };
  sidecar.beginRun = function (...args) {
    beginRun.apply(this, args);
    setRunning(true);
  };
  sidecar.endRun = function () {
    setRunning(false);
    endRun.call(this);
  };
}

export const KV_CALLS: (keyof KvMachine)[] = ['apply', 'applyBatch', 'query', 'elapse', 'snapshot', 'changes'];

/** A pass visits every leaf, so a store with more keys than this skips calls in proportion. */
const KEYS_PER_CALL = 64;
let calls = 0;

/** Evicts all that can leave. The machine gets a pager if it has none. */
export function evictAll(machine: KvMachine): void {
  if (++calls % Math.ceil((1 + machine.storeKeys()) / KEYS_PER_CALL) !== 0) return;
  if (machine.direct.pager === undefined) machine.usePager(new TestPager());
  const { pager } = machine.direct;
  if (pager instanceof TestPager && !pager.call.isRunning) pager.drain();
}
