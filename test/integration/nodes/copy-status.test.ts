/** The status of a node on a copied directory says why the node waits. */
import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { explainUnverified } from '../../../src/cli/output/readiness.ts';
import { openNode } from '../../../src/index.ts';
import { freePorts } from '../../support/node-process.ts';

const SILENT = { debug() {}, info() {}, warn() {}, error() {} };

const test = suite('integration: the status of a copy');

test('it names the doubt and the absent member until the directory is verified', async () => {
  const root = mkdtempSync(join(tmpdir(), 'synod-copy-status-'));
  const members = (await freePorts(2)).map((port, at) => `${at + 1}@127.0.0.1:${port}`).join();
  const open = (id: number, folder: string, bootstrap = false) =>
    openNode({ id, members, directory: join(root, folder), bootstrap, shards: 1, spinUs: 0, logger: SILENT });
  try {
    {
      await using first = await open(1, '1', true);
      assert.is(first.status().unverified, undefined);
      await using second = await open(2, '2', true);
      await Promise.all([first.ready(), second.ready()]);
    }
    cpSync(join(root, '1'), join(root, 'copy'), { recursive: true });
    await using copy = await open(1, 'copy');
    assert.match(explainUnverified(copy.status()) ?? '', /the directory of node 1 is a copy .* no link to node 2\./);
    await using _second = await open(2, '2');
    await copy.ready();
    assert.is(explainUnverified(copy.status()), undefined);
  } finally {
    rmSync(root, { recursive: true, force: true });
  }
});

test.run();
