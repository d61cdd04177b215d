/**
 * `stored-dump-main.js CHECKOUT FOLDER SUFFIX` writes the fixture of stored-dump.test with release 0.14, which is built in
 * CHECKOUT and was the last to write memory dumps. It does so only while a store has version 1, so the writer runs a
 * copy that announces the rules of 0.13 and sends no upgrade. The code of the store is unchanged.
 */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempDisposableSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import type * as Synod from '../../../src/index.ts';
import { packDirectory } from '../../support/stored-directory.ts';
import { keysAfter, ROUNDS } from './stored-dump.ts';

const [checkout, folder, suffix, role] = process.argv.slice(2);

async function write(): Promise<void> {
  const { kv, openCluster } = (await import(pathToFileURL(join(checkout, 'dist/src/index.js')).href)) as typeof Synod;
  const db = await openCluster({
    ...{ directory: join(folder, 'data'), shards: 1, replicas: 1, durability: 'fs', timeoutMs: 120_000 },
    ...{ snapshotLogBytes: 0, snapshotIntervalMs: 0 },
  });
  for (const [round, writes] of ROUNDS.entries()) {
    // A few large batches keep the fixture small.
    await Promise.all(
      writes.map(({ key, value, ttlMs }) =>
        db.propose(key, value === undefined ? kv.delete(key) : kv.put(key, value, ttlMs)),
      ),
    );
    for (const { key, revision } of keysAfter(round + 1).values())
      assert.equal(kv.decodeReply(await db.read(key, kv.get(key))).revision, revision);
    if (round === 0) await db.backup(join(folder, 'backup.synod'));
  }
  process.kill(process.pid, 'SIGKILL');
}

function store(): void {
  using scratch = mkdtempDisposableSync(join(tmpdir(), 'synod-fixture-'));
  const [copy, stored] = [join(scratch.path, 'release'), join(scratch.path, 'stored')];
  cpSync(join(checkout, 'package.json'), join(copy, 'package.json'));
  for (const path of ['src', 'workers'])
    cpSync(join(checkout, '.compiled', path), join(copy, 'dist', path), { recursive: true });
  symlinkSync(resolve(checkout, 'node_modules'), join(copy, 'node_modules'));
  for (const [path, from, to] of [
    ['base/rules.js', 'LATEST_LEVEL = RULES_14', 'LATEST_LEVEL = RULES_13'],
    ['coordinator/calls/store-upgrades.js', 'this.#isRaised[shard] === 1', 'true'],
  ]) {
    const file = join(copy, 'dist/src', path);
    assert.ok(readFileSync(file, 'utf8').includes(from), 'The checkout is not release 0.14.');
    writeFileSync(file, readFileSync(file, 'utf8').replace(from, to));
  }
  mkdirSync(stored);
  const args = [process.argv[1], copy, stored, suffix, 'writer'];
  assert.equal(spawnSync(process.execPath, args, { stdio: 'inherit' }).signal, 'SIGKILL');
  writeFileSync(join(folder, `dump-${suffix}.br`), packDirectory(stored));
}

if (role === undefined) store();
else await write();
