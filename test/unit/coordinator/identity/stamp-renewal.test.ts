/** Stamps are renewed while something is written, and once more at the end. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { StampRenewal } from '../../../../src/coordinator/identity/stamp-renewal.ts';
import { durableWordOf, workerWords } from '../../../../src/rings/layout.ts';

const test = suite('coordinator/identity/stamp-renewal');

function setUp(renew: (worked: boolean) => Promise<unknown>, everyMs?: number) {
  const block = new SharedArrayBuffer(workerWords(2) * 4);
  const logs = [0, 1].map((logNumber) => ({
    logNumber,
    chunks: [],
    volatileControl: new SharedArrayBuffer(0),
    images: new Map(),
  }));
  const warnings: string[] = [];
  const keeper = new StampRenewal({ workers: [{ block, logs }], renew, warn: (text) => warnings.push(text) }, everyMs);
  return { keeper, block, warnings };
}

test('the last renewal says whether anything was written since the one before', async () => {
  const worked: boolean[] = [];
  const first = setUp(async (each) => worked.push(each));
  await first.keeper.close();
  const second = setUp(async (each) => worked.push(each));
  new Int32Array(second.block)[durableWordOf(1)] += 1;
  await second.keeper.close();
  assert.equal(worked, [false, true]);
});

test('the stamp is renewed periodically, and a failure is reported once', async () => {
  let renewals = 0;
  // The renewals themselves keep no process alive.
  const alive = setInterval(() => {}, 1000);
  const { keeper, warnings } = await new Promise<ReturnType<typeof setUp>>((resolve) => {
    const made = setUp(async () => {
      renewals += 1;
      if (renewals === 3) resolve(made);
      throw new Error('no space');
    }, 1);
  });
  await keeper.close();
  clearInterval(alive);
  assert.equal(warnings, ['Could not renew the generation stamp in the data directory: Error: no space']);
});

test.run();
