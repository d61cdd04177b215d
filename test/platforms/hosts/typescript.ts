/**
 * Writes a TypeScript project that Node.js cannot load as it is, with tests of its machine for each runner. The sources
 * are text here, because this repository's compiler settings forbid what they use.
 */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { tutorialText } from '../../support/tutorial-wallets.ts';
import { VERDICTS, WALLET } from './promises.ts';

const SHOP = `import { defineMachine, refusal } from 'synod';
import { feeOf } from './fees.js';

class Limit {
  constructor(readonly price: number) {}
}

export const makeShop = ({ limit }: { limit: number }) =>
  defineMachine({
    state: 'store',
    apply: {
      buy(state, { price }: { price: number }, { setTimer }) {
        if (price <= 0) throw refusal('FREE', 'Nothing is free.');
        if (price > new Limit(limit).price) throw refusal('LIMIT');
        const order = { total: price + feeOf(price), code: Math.random(), at: Date.now(), day: new Date().getDay() };
        state.put('order', order);
        setTimer('cancel', new Date(Date.now() + 60_000));
        return order;
      },
      untested() {
        return 'never';
      },
    },
    onTimer: (state) => state.delete('order'),
    query: (state) => state.get('order'),
  });

export default makeShop({ limit: 100 });
`;

/** `fee` is the result of `feeOf`, which a runner may have mocked. */
const CASES = `import assert from 'node:assert/strict';
import { defineMachine } from 'synod';
import { openTestCluster } from 'synod/testing';
import shop, { makeShop } from './shop.js';
import { checkVerdicts } from './verdicts.js';
import wallet from './wallet.js';

export function testShop(test: (name: string, run: () => Promise<void>) => void, fee: number, fakeTimers: () => () => void) {
  async function buy(): Promise<void> {
    const usual = await openTestCluster({ machine: shop, timeoutMs: 60_000 });
    const small = await openTestCluster({ machine: makeShop({ limit: 2 }), replicas: 3, shards: 2, timeoutMs: 60_000 });
    try {
      assert.equal((await usual.propose('ann', { type: 'buy', price: 3 })).total, 3 + fee);
      await assert.rejects(small.propose('ann', { type: 'buy', price: 3 }), { machineCode: 'LIMIT' });
      await assert.rejects(small.propose('ann', { type: 'buy', price: 0 }), /Nothing is free\\.$/);
      for (const key of ['ann', 'bob', 'cy']) {
        const order = await small.propose(key, { type: 'buy', price: 2 });
        assert.ok(order.at > 1.7e12, 'the machine has the real date');
        assert.equal(JSON.stringify(await small.read(key, null)), JSON.stringify(order));
      }
      await small.advance(61_000);
      assert.equal(await small.read('ann', null), undefined);
    } finally {
      await Promise.all([usual.close(), small.close()]);
    }
  }
  test('an imported machine and that of a factory run side by side', buy);
  test('a plain state that the test defines survives a restart of its worker', async () => {
    const machine = defineMachine({
      version: 1,
      init: ({ options }) => new Map([['options', options]]),
      apply: (state, name: string) => state.set(name, new Date()).size,
      query: (state) => [...state.keys()].join(),
    });
    const cluster = await openTestCluster({ machine, machineOptions: { list: [1] }, timeoutMs: 60_000 });
    try {
      await cluster.propose('ann', 'a');
      cluster.snapshot(0);
      while (!cluster.status().shards[0].replicas[0].snapshot?.watermark) await cluster.read('ann', null);
      cluster.terminateWorker(0, 0);
      assert.equal(await cluster.propose('ann', 'b'), 3);
      assert.equal(await cluster.read('ann', null), 'options,a,b');
    } finally {
      await cluster.close();
    }
  });
  test("only the machine's own promises fail a command", () => checkVerdicts(wallet));
  test('machines run under fake timers', async () => {
    const restore = fakeTimers();
    const globals = () => [Date, Date.now, Math.random, process.exit, process.listenerCount('uncaughtException')];
    const before = globals();
    try {
      await buy();
      assert.deepEqual(globals(), before);
    } finally {
      restore();
    }
  });
}
`;

const FILES = {
  'fees.ts': 'export const feeOf = (price: number): number => Math.ceil(price / 100);\n',
  'shop.ts': SHOP,
  'wallet.ts': WALLET,
  'verdicts.ts': VERDICTS,
  'cases.ts': CASES,
  'shop.vitest.test.ts': `import { test, vi } from 'vitest';
    import { testShop } from './cases.js';
    vi.mock('./fees.js', () => ({ feeOf: () => 7 }));
    testShop(test, 7, () => (vi.useFakeTimers({ now: 0 }), () => vi.useRealTimers()));`,
  'shop.jest.ts': `import { jest, test } from '@jest/globals';
    jest.unstable_mockModule('./fees.js', () => ({ feeOf: () => 7 }));
    const { testShop } = await import('./cases.js');
    testShop(test, 7, () => (jest.useFakeTimers({ now: 0 }), () => jest.useRealTimers()));`,
  'jest.config.json': JSON.stringify({
    testMatch: ['<rootDir>/*.jest.ts'],
    extensionsToTreatAsEsm: ['.ts'],
    moduleNameMapper: { '^(\\./(?:fees|shop|cases|wallet|verdicts))\\.js$': '$1' },
    transform: { '\\.ts$': ['babel-jest', { presets: ['@babel/preset-typescript'] }] },
  }),
  'wallet.node.ts': `import { checkVerdicts } from './verdicts.js';
    await checkVerdicts(new URL('./wallet.ts', import.meta.url));`,
  'shop.node.ts': `import { mock, test } from 'node:test';
    import { testShop } from './cases.js';
    testShop(test, 1, () => (mock.timers.enable(), () => mock.timers.reset()));`,
};

/** Returns the tutorial's machines and tests, with the one change that it names for Vitest. */
function tutorialFiles(): Record<string, string> {
  const page = tutorialText();
  const files: Record<string, string> = {};
  for (const [, text, name] of page.matchAll(/```ts\n(\/\/ (wallet\.ts|\w+\.test\.ts)\n.*?)```/gs)) {
    if (name === 'wallet.ts' && name in files) files['wallet-1.ts'] = files[name];
    files[name] = text.replace("from 'node:test'", "from 'vitest'");
  }
  return files;
}

/** Writes the folders `shop` and `tutorial`. */
export function writeTypeScript(project: string): void {
  for (const [folder, files] of Object.entries({ shop: FILES, tutorial: tutorialFiles() })) {
    mkdirSync(join(project, folder), { recursive: true });
    for (const [name, text] of Object.entries(files)) writeFileSync(join(project, folder, name), text);
  }
}

/** Returns how often the statement of the shop's machine that contains `text` has run, by Vitest's coverage. */
export function runsOf(project: string, text: string): number {
  type Coverage = { statementMap: Record<string, { start: { line: number } }>; s: Record<string, number> };
  const report = JSON.parse(readFileSync(join(project, 'coverage/coverage-final.json'), 'utf8'));
  const [{ statementMap, s }] = Object.values<Coverage>(report);
  const line = SHOP.split('\n').findIndex((one) => one.includes(text)) + 1;
  return s[Object.keys(statementMap).find((id) => statementMap[id].start.line === line) as string];
}
