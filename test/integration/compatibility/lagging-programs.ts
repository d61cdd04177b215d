/**
 * Programs for three nodes, one of which learns of every write late. Each writes at a near node, and at once calls the far
 * one, whose replica still has the earlier state. No result or error may rest on that state.
 */
import { setTimeout as pause } from 'node:timers/promises';
import type { Node, Store } from '../../../src/index.ts';
import { AppendHistory } from '../../support/append-history.ts';
import type { FaultProxy } from '../../support/fault-proxy.ts';
import { until } from '../../support/until.ts';
import {
  append,
  checkAppends,
  during,
  many,
  PAYLOAD_BYTES_MAX,
  plusOne,
  refusal,
  type Stage,
  stored,
  transact,
} from './concurrent-programs.ts';

export interface LaggingStage extends Stage {
  near: Store;
  far: Store;
  farNode: Node;
  /** The proxies through which all links of the far node pass. */
  proxies: FaultProxy[];
}

type Change = (old?: string) => string;

const KINDS = {
  update: (store: Store, key: string, change: Change) => store.update(key, change),
  transaction: transact,
};
const DIGITS = {
  encode: (text: string): Uint8Array => Buffer.from(text),
  decode(bytes: Uint8Array): string {
    const text = Buffer.from(bytes).toString();
    if (!/^\d+$/.test(text)) throw new Error('not a number');
    return text;
  },
};

const refuseZero: Change = (left) => {
  if (Number(left ?? 0) === 0) throw refusal();
  return `${Number(left) - 1}`;
};

/** Leaves `before` in the far replica, and `after` in the cluster. Undefined means that the key is absent. */
async function replace({ near, far }: LaggingStage, key: string, before?: string, after?: string): Promise<void> {
  await (before === undefined ? far.delete(key) : far.put(key, before));
  await (after === undefined ? near.delete(key) : near.put(key, after));
}

/** Requires that `call` ends with the value or the error code `expected`. */
async function expect({ seen }: Stage, what: string, expected: string, call: () => Promise<unknown>): Promise<void> {
  let result: unknown;
  const code = await seen.call(async () => {
    result = await call();
  });
  const outcome = code === 'done' ? String((result as { value?: string })?.value ?? result) : code;
  seen.require(outcome === expected, `${what} gave ${outcome.slice(0, 80)} instead of ${expected}`);
}

function setBlocked({ proxies }: LaggingStage, isBlocked: boolean): void {
  for (const proxy of proxies) proxy.set({ isBlocked });
}

export const LAGGING_PROGRAMS: Readonly<Record<string, (stage: LaggingStage) => Promise<void>>> = {
  async 'a change at a lagging node, after a write elsewhere'(stage) {
    const { api, farNode, seen } = stage;
    const store = api.kv<string>(farNode, { codec: DIGITS });
    const cases: [before: string | undefined, after: string | undefined, change: Change, expected: string][] = [
      ['1', '5', plusOne, '6'],
      [undefined, '5', plusOne, '6'],
      ['5', undefined, plusOne, '1'],
      ['1', '5', (old = '') => old, '5'],
      ['0', '5', refuseZero, '4'],
      ['5', '0', refuseZero, 'REFUSED'],
      ['0', '0', refuseZero, 'REFUSED'],
      ['broken', '5', plusOne, '6'],
      ['5', 'broken', plusOne, 'ERR_SYNOD_VALUE'],
      [`${PAYLOAD_BYTES_MAX}`, '2', (length) => '7'.repeat(Number(length)), '77'],
      ['2', `${PAYLOAD_BYTES_MAX}`, (length) => '7'.repeat(Number(length)), 'ERR_SYNOD_PAYLOAD_TOO_LARGE'],
    ];
    for (const [kind, call] of Object.entries(KINDS))
      await many(cases.length, async (at) => {
        const [before, after, change, expected] = cases[at];
        await replace(stage, `${kind}/${at}`, before, after);
        const counted: Change = (old) => {
          seen.runs += 1;
          return change(old);
        };
        await expect(stage, `${kind} of ${before}, then ${after},`, expected, () =>
          call(store, `${kind}/${at}`, counted),
        );
      });
  },

  async 'many updates at a lagging node, some of which throw'(stage) {
    for (const [before, after] of [
      [0, 6],
      [20, 6],
      [6, 0],
    ]) {
      await replace(stage, 'stock', `${before}`, `${after}`);
      const codes = await many(10, () => stage.seen.call(() => stage.far.update('stock', refuseZero)));
      const sold = codes.filter((code) => code === 'done').length;
      stage.seen.require(sold === after, `${sold} of ${after} items were sold`);
    }
  },

  async 'the order of updates at a lagging node'(stage) {
    for (let round = 0; round < 3; round++) {
      await replace(stage, 'counter', '5', '6');
      await expect(stage, 'three updates', '7,8,9', async () => {
        const entries = await many(3, () => stage.far.update('counter', plusOne));
        return entries.map(({ value }) => value).join();
      });
    }
  },

  async 'reads of a transaction at a lagging node'(stage) {
    const { near, far, seen } = stage;
    const keys = Array.from({ length: 40 }, (_, at) => `{row}${at}`);
    const write = (value: number) =>
      keys.reduce((command, key) => command.put(key, `${value}`), near.atomic()).commit();
    /** Reads the first keys one after another, and the others at once. Resolves with the distinct values. */
    const read = (single: number, count: number): Promise<string> =>
      far.transaction(async (tx) => {
        seen.runs += 1;
        const entries = [];
        for (const key of keys.slice(0, single)) entries.push(await tx.get(key));
        entries.push(...(await Promise.all(keys.slice(single, count).map((key) => tx.get(key)))));
        return [...new Set(entries.map((entry) => entry?.value))].join();
      });
    const shapes = [
      [3, 3],
      [0, 3],
      [1, 40],
      [0, 40],
    ];
    let written = 0;
    for (const [single, count] of shapes) {
      await write(++written);
      await expect(stage, `reading ${count} keys`, `${written}`, () => read(single, count));
    }
    // The writes are few, because a reader of many keys could otherwise lose any number of times.
    const keepWriting = async (): Promise<void> => {
      if (written < 10) await write(written + 1).then(() => ++written);
      await pause(100);
    };
    await during(keepWriting, () =>
      many(shapes.length, async (at) => {
        for (let round = 0; round < 3; round++) {
          const least = written;
          await seen.call(async () => {
            const values = await read(shapes[at][0], shapes[at][1]);
            seen.require(Number(values) >= least, `a transaction read ${values} after ${least} was written`);
          });
        }
      }),
    );
  },

  async 'appends at three nodes'(stage) {
    const history = new AppendHistory();
    await many(6, async (at) => {
      for (let round = 0; round < 2; round++) {
        const code = await append(stage, stage.stores[at % 3], 'log', history);
        stage.seen.require(code === 'done' || code === 'REFUSED', `an append failed with ${code}`);
      }
    });
    await checkAppends(stage, 'log', history);
  },

  async 'keys that expire while a node hears nothing'(stage) {
    const { near, far } = stage;
    const expiresAt = Date.now() + 500;
    for (const name of ['read', 'updated', 'refused']) await far.put(`{code}${name}`, '5', { expiresAt });
    await far.put('{code}timed', '5', { ttlMs: 300 });
    let updates: Promise<unknown> | undefined;
    const expire = async (): Promise<void> => {
      setBlocked(stage, true);
      await until(async () => (await near.count('{code}')) === 0 && Date.now() > expiresAt + 1100);
      const refuseAny: Change = (old) => (old === undefined ? 'new' : refuseZero());
      updates = Promise.all([
        expect(stage, 'an update after the date', '1', () => far.update('{code}updated', plusOne)),
        expect(stage, 'an update after the time to live', '1', () => far.update('{code}timed', plusOne)),
        expect(stage, 'an update that refuses the expired value', 'new', () => far.update('{code}refused', refuseAny)),
      ]);
      setTimeout(() => setBlocked(stage, false), 50);
    };
    await expect(stage, 'a later read of a transaction', 'undefined', () =>
      far.transaction(async (tx) => {
        await tx.get('{code}other');
        if (updates === undefined) await expire();
        return tx.get('{code}read');
      }),
    );
    await updates;
  },

  async 'calls at a node that knows that it is cut off'(stage) {
    const { api, farNode, far, proxies, seen } = stage;
    await far.put('cut', '1');
    for (const proxy of proxies) {
      proxy.isRefusing = true;
      proxy.reset();
    }
    await until(() => farNode.status().links.every(({ state }) => state !== 'up'));
    for (const [kind, call] of Object.entries(KINDS))
      await expect(stage, kind, 'not executed', () => call(api.kv(farNode, { timeout: 200 }), 'cut', plusOne));
    for (const proxy of proxies) proxy.isRefusing = false;
    seen.require((await stored(far, 'cut')) === '1', 'a call that had timed out was applied');
  },
};
