/** Deploys the second version of the tutorial's wallet as the manual describes, on three nodes under load. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Machine, openNode } from '../../../src/index.ts';
import { codeOf } from '../../support/code-of.ts';
import { freePorts } from '../../support/node-process.ts';
import { compiledWallets } from '../../support/tutorial-wallets.ts';
import { until } from '../../support/until.ts';

type Wallet = Machine<{ type: string; amount: number }, null, number>;

const DEPOSIT = 1e9;

const test = suite('integration: changing a machine');

function saveVersions(root: string): string[] {
  const entry = new URL('../../../src/index.js', import.meta.url).href;
  return compiledWallets().map((text, i) => {
    const file = join(root, `wallet-${i + 1}.mjs`);
    writeFileSync(file, text.replace('"synod"', `'${entry}'`));
    return file;
  });
}

test('a rolling deployment under load fails no call and switches every replica at one position', async () => {
  const root = mkdtempSync(join(tmpdir(), 'synod-deploy-'));
  const [first, second] = saveVersions(root);
  const members = (await freePorts(3)).map((port, i) => ({ id: i + 1, host: '127.0.0.1', port }));
  const open = (i: number, machine: string, bootstrap = false) =>
    openNode<Wallet>({
      id: i + 1,
      members,
      directory: join(root, `${i}`),
      shards: 2,
      workers: 1,
      machine,
      bootstrap,
      timeoutMs: 120_000,
    });
  const nodes = await Promise.all([0, 1, 2].map((i) => open(i, first, true)));
  let [serving, balance, isOver] = [2, DEPOSIT, false];
  /** What each payment of 10 has cost, including its fee. */
  const costs: number[] = [];
  const load = (async () => {
    await nodes[serving].propose('ann', { type: 'deposit', amount: DEPOSIT });
    while (!isOver) {
      const left = await nodes[serving].propose('ann', { type: 'spend', amount: 10 });
      costs.push(balance - left);
      balance = left;
    }
  })();
  const moreCalls = (from = costs.length): Promise<unknown> =>
    Promise.race([load, until(() => costs.length > from + 3)]);
  try {
    await Promise.all(nodes.map((node) => node.ready()));
    let newCommand: Promise<unknown> | undefined;
    for (const i of [0, 1, 2]) {
      serving = (i + 2) % 3;
      await moreCalls();
      assert.equal([...new Set(costs)], [10]);
      await nodes[i].close();
      nodes[i] = await open(i, second);
      await nodes[i].ready();
      // Version 1 would refuse this command, so it must wait for the switch.
      newCommand ??= nodes[0].propose('bob', { type: 'setFee', amount: 7 });
    }
    await until(() => nodes.every((node) => node.status().machine?.activeVersion === 2));
    await newCommand;
    await moreCalls();
    isOver = true;
    await load;
    assert.equal(await Promise.all(nodes.map((node) => node.read('ann', null))), [balance, balance, balance]);
    assert.equal(
      costs.filter((cost, i) => cost !== costs[i - 1]),
      [10, 11],
    );
    await nodes[0].close();
    assert.is(await codeOf(open(0, first)), 'ERR_SYNOD_DIRECTORY_MISMATCH');
  } finally {
    isOver = true;
    await Promise.all(nodes.map((node) => node.close()));
    await load.catch(() => {});
    rmSync(root, { recursive: true, force: true });
  }
});

test.run();
