/** `synod tune --directory` names the steps that fit the directory. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { applyAdvice, readExistingCluster } from '../../../../src/cli/tune/apply-advice.ts';

const test = suite('cli/tune/apply-advice');

function adviceFor(files: Record<string, object>, shards: number, workers: number): string {
  const directory = mkdtempSync(join(tmpdir(), 'synod-advice-'));
  try {
    for (const [name, content] of Object.entries(files)) writeFileSync(join(directory, name), JSON.stringify(content));
    return applyAdvice(readExistingCluster(directory), { shards, workers }).join('\n');
  } finally {
    rmSync(directory, { recursive: true });
  }
}

const STORED = { shards: 4, logs: 2 };

test('a cluster needs reshard for another count or more workers than logs, and otherwise only a restart', () => {
  assert.match(adviceFor({ 'cluster.json': STORED }, 8, 1), "shards: 8, workers: 1 and reshard: 'rolling'");
  assert.match(adviceFor({ 'cluster.json': STORED }, 4, 3), "shards: 4, workers: 3 and reshard: 'rolling'");
  assert.match(adviceFor({ 'cluster.json': STORED }, 4, 2), /has 4 shards and 2 logs\. No data has to move/);
});

test('nodes need a rolling restart, and a user machine needs its two methods only for another count', () => {
  assert.match(adviceFor({ 'node.json': STORED }, 8, 2), /'rolling', one node at a time.*\.\nThe nodes keep serving/);
  const user = { 'node.json': STORED, 'machine.json': { kind: 'user' } };
  assert.match(adviceFor(user, 8, 2), 'exportByKey');
  assert.not.match(adviceFor(user, 4, 4), 'exportByKey');
});

test('a restored directory that has not started needs another restore', () => {
  assert.match(adviceFor({ 'restored.json': { shards: 4 } }, 8, 2), /restore the backup again/);
});

test('a directory without a cluster is a usage error', () => {
  assert.throws(() => adviceFor({}, 8, 1), /--directory: .* is not the data directory/);
});

test.run();
