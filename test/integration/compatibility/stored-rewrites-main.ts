/**
 * `stored-rewrites-main.js CHECKOUT FOLDER SUFFIX` writes the fixture of stored-rewrites.test with the release that is
 * built in CHECKOUT. Its clusters are killed, and those in `replayed-*` have lost the snapshot after their migration.
 */
import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import type * as Synod from '../../../src/index.ts';
import type { UntypedMachine } from '../../support/machine-modules.ts';
import { packDirectory } from '../../support/stored-directory.ts';
import { until } from '../../support/until.ts';
import { amount, CONVERSIONS, FORMS, fieldsOf } from './stored-rewrites.ts';

const [checkout, folder, suffix, role] = process.argv.slice(2);

async function write(): Promise<void> {
  const entry = pathToFileURL(resolve(checkout, 'dist/src/index.js')).href;
  const { openCluster } = (await import(entry)) as typeof Synod;
  const stored = (name: string): string => join(folder, 'stored', name);
  const open = (name: string, machine: string) =>
    openCluster<UntypedMachine>({ directory: stored(name), machine, shards: 1, replicas: 1, durability: 'fs' });
  const define = (name: string, fields: string): string => {
    const file = join(folder, `${name}.mjs`);
    writeFileSync(file, `import { defineMachine } from '${entry}'; export default defineMachine({ ${fields} });`);
    return file;
  };

  const counter = await open('counter', 'counter');
  await counter.propose('a', amount(2 ** 40));
  counter.snapshot(0);
  await until(() => counter.status().shards[0].replicas[0].snapshot.taken > 0);
  await counter.backup(stored('counter.synod'));
  await counter.propose('a', amount(-(2 ** 40) - 7));

  for (const form of FORMS) {
    const first = await open(form, define(`${form}-1`, fieldsOf(form, 1)));
    await first.propose('a', 5);
    await first.close();
    cpSync(stored(form), join(folder, `before-${form}`), { recursive: true });
    const second = await open(form, define(`${form}-2`, fieldsOf(form, 2, `migrate: ${CONVERSIONS[form]}`)));
    await second.propose('a', 7);
  }
  process.kill(process.pid, 'SIGKILL');
}

function store(): void {
  const scratch = mkdtempSync(join(tmpdir(), 'synod-fixture-'));
  mkdirSync(join(scratch, 'stored'));
  const args = [process.argv[1], checkout, scratch, suffix, 'writer'];
  if (spawnSync(process.execPath, args, { stdio: 'inherit' }).signal !== 'SIGKILL')
    throw new Error('The writer failed.');
  for (const form of FORMS) {
    const replayed = join(scratch, 'stored', `replayed-${form}`);
    const snapshots = join('replica-0', 'snapshots');
    cpSync(join(scratch, 'stored', form), replayed, { recursive: true });
    rmSync(join(replayed, snapshots), { recursive: true });
    cpSync(join(scratch, `before-${form}`, snapshots), join(replayed, snapshots), { recursive: true });
  }
  writeFileSync(join(folder, `rewrites-${suffix}.br`), packDirectory(join(scratch, 'stored')));
  rmSync(scratch, { recursive: true });
}

if (role === undefined) store();
else await write();
