/** Runs the rolling deployment of the manual's page on three nodes under load. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Machine, openNode } from '../../../src/index.ts';
import { codeOf } from '../../support/code-of.ts';
import { freePorts } from '../../support/node-process.ts';
import { until } from '../../support/until.ts';

type Till = Machine<{ amount?: number; refund?: number }, null, unknown>;

const test = suite('integration: changing a machine');

function saveVersions(root: string): string[] {
  const page = readFileSync(new URL('../../../../src/docs/changing-a-machine.md', import.meta.url), 'utf8');
  const entry = new URL('../../../src/index.js', import.meta.url).href;
  return [...page.matchAll(/```js\n(.*?)```/gs)].map(([, text], i) => {
    const file = join(root, `till-${i + 1}.mjs`);
    writeFileSync(file, text.replace("'synod'", `'${entry}'`));
    return file;
  });
}

test('a rolling deployment under load fails no call and switches every replica at one position', async () => {
  const root = mkdtempSync(join(tmpdir(), 'synod-deploy-'));
  const [first, second] = saveVersions(root);
  const members = (await freePorts(3)).map((port, i) => ({ id: i + 1, host: '127.0.0.1', port }));
  const open = (i: number, machine: string, bootstrap = false) =>
    openNode<Till>({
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
  let [serving, paid, isOver] = [2, 0, false];
  const load = (async () => {
    for (; !isOver; paid++) await nodes[serving].propose('till', { amount: 10 });
  })();
  const moreCalls = (from = paid): Promise<unknown> => Promise.race([load, until(() => paid > from + 3)]);
  try {
    await Promise.all(nodes.map((node) => node.ready()));
    let refund: Promise<unknown> | undefined;
    for (const i of [0, 1, 2]) {
      serving = (i + 2) % 3;
      await moreCalls();
      assert.equal(Object.keys((await nodes[serving].read('till', null)) as object), ['sum']);
      await nodes[i].close();
      nodes[i] = await open(i, second);
      await nodes[i].ready();
      // Version 1 would turn the sum into NaN, so this command must wait for the switch.
      refund ??= nodes[0].propose('till', { refund: 7 });
    }
    await until(() => nodes.every((node) => node.status().machine?.activeVersion === 2));
    await refund;
    await moreCalls();
    isOver = true;
    await load;
    const [state, ...others] = (await Promise.all(nodes.map((node) => node.read('till', null)))) as {
      sum: number;
      fees: number;
    }[];
    assert.equal(others, [state, state]);
    assert.ok(state.fees > 0 && state.fees < paid);
    assert.is(state.sum + state.fees, 10 * paid - 7);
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
