/**
 * `stored-tenants-main.js CHECKOUT FOLDER SUFFIX FORM` writes a fixture of stored-tenants.test with the release that is
 * built in CHECKOUT. It holds a backup, and the directory of a cluster that was killed later. Its timers are due a
 * minute after the writer has run.
 */
import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import type * as Synod from '../../../src/index.ts';
import type { UntypedMachine } from '../../support/machine-modules.ts';
import { packDirectory } from '../../support/stored-directory.ts';
import { until } from '../../support/until.ts';
import { type Form, failedOf, partitionsOf, playRound, ROUNDS, shardsOf, writeTenants } from './stored-tenants.ts';

const [checkout, folder, suffix, form, role] = process.argv.slice(2) as [string, string, string, Form, string?];

async function write(): Promise<void> {
  const entry = pathToFileURL(resolve(checkout, 'dist/src/index.js')).href;
  const { failedMessages, openCluster } = (await import(entry)) as typeof Synod;
  const directory = join(folder, 'stored', 'data');
  const options = { machine: writeTenants(folder, entry, form), directory, shards: shardsOf(form), replicas: 1 };
  const partitions = partitionsOf(form);
  for (const round of ROUNDS) {
    await using db = await openCluster<UntypedMachine>({ ...options, timeoutMs: 120_000, spinUs: 0 });
    for (const partition of partitions) await playRound(db, partition, round);
    if (round === ROUNDS.at(-1)) process.kill(process.pid, 'SIGKILL');
    for (const partition of partitions)
      await db.propose(`${partition}account:1`, { type: 'begin', to: `${partitions[0]}account:3` });
    await until(async () => (await failedOf(failedMessages(db).list())).length === partitions.length);
    await db.backup(join(folder, 'stored', 'tenants.synod'));
  }
}

function store(): void {
  const scratch = mkdtempSync(join(tmpdir(), 'synod-fixture-'));
  mkdirSync(join(scratch, 'stored'));
  const args = [process.argv[1], checkout, scratch, suffix, form, 'writer'];
  if (spawnSync(process.execPath, args, { stdio: 'inherit' }).signal !== 'SIGKILL')
    throw new Error('The writer failed.');
  writeFileSync(join(folder, `tenants-${form}-${suffix}.br`), packDirectory(join(scratch, 'stored')));
  rmSync(scratch, { recursive: true });
}

if (role === undefined) store();
else await write();
