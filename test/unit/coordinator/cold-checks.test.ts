/** The refusals that concern `coldBytesMax`. */
import { mkdirSync, mkdtempDisposableSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { extname, join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { RULES_15 } from '../../../src/base/rules.ts';
import { checkNamedFiles } from '../../../src/cli/commands/config-files.ts';
import { validateOptions } from '../../../src/config/validate.ts';
import { checkColdHost, checkColdMachine, checkStateFits } from '../../../src/coordinator/cold-checks.ts';
import { KvHashTable } from '../../../src/machine/kv/hash-table.ts';
import { loadImage } from '../../../src/machine/kv/image.ts';
import { KvRecords } from '../../../src/machine/kv/records.ts';
import { COLD_FOLDER } from '../../../src/platform/scratch-file.ts';
import { snapshotPath } from '../../../src/storage/snapshot/file-store.ts';
import { KvShard } from '../../support/backup-kit.ts';

const test = suite('coordinator/cold-checks');
const MIB = 1 << 20;

test('the setting needs a disk and a limit of memory', () => {
  const coldBytesMax = 100 * MIB;
  assert.is(validateOptions({ directory: '/data', coldBytesMax }).coldBytesMax, coldBytesMax);
  assert.throws(() => validateOptions({ durability: 'memory', coldBytesMax }), /keeps nothing on disk/);
  assert.throws(() => validateOptions({ directory: '/data', memoryBytesMax: 0, coldBytesMax }), /unlimited memory/);
  assert.throws(() => validateOptions({ directory: '/data', native: 'off', coldBytesMax }), /only the addon/);
});

test('it needs the addon, and a folder that is not in memory', () => {
  const addon = (volatile: boolean) => ({ logOpen: null, probePath: () => ({ volatile }) }) as never;
  checkColdHost(tmpdir(), addon(false));
  assert.throws(() => checkColdHost(tmpdir(), undefined), /needs Linux and the addon/);
  assert.throws(() => checkColdHost(tmpdir(), addon(true)), /tmpfs/);
});

test('it needs a machine of this release whose state is in the store', () => {
  const machine = (kind: 'store' | 'user', latestLevel = RULES_15) => ({ identity: { kind, version: 1 }, latestLevel });
  checkColdMachine('kv', undefined);
  checkColdMachine('app.mjs', machine('store'));
  assert.throws(() => checkColdMachine('app.mjs', machine('user')), /state: 'store'/);
  assert.throws(() => checkColdMachine('app.mjs', machine('store', RULES_15 - 1)), /imports Synod 0.15/);
});

test('synod config check refuses the setting for a plain state', async () => {
  using folder = mkdtempDisposableSync(join(tmpdir(), 'synod-cold-'));
  const check = (name: string, state: string): Promise<string> => {
    const machine = join(folder.path, name);
    const entry = new URL(`../../../src/index${extname(import.meta.url)}`, import.meta.url);
    const definition = `{ ${state}, apply: () => 0, query: () => 0 }`;
    writeFileSync(machine, `import { defineMachine } from '${entry}'; export default defineMachine(${definition});`);
    const config = validateOptions({ directory: folder.path, machine, coldBytesMax: 100 * MIB });
    return checkNamedFiles({ config, missing: [] } as never).then(() => 'valid', String);
  };
  assert.is(await check('store.mjs', "state: 'store'"), 'valid');
  assert.match(await check('plain.mjs', 'init: () => ({})'), 'coldBytesMax needs the store');
});

/** Checks a start with a snapshot of 100 MiB. All figures are in MiB. */
function start({ wasCold = false, limit = 50, budget = 60, host = 1000, cold = 0 }): void {
  using folder = mkdtempDisposableSync(join(tmpdir(), 'synod-cold-'));
  const snapshot = snapshotPath(join(folder.path, 'group-1'), 7);
  mkdirSync(join(folder.path, 'group-1'));
  writeFileSync(snapshot, '');
  truncateSync(snapshot, 100 * MIB);
  if (wasCold) mkdirSync(join(folder.path, COLD_FOLDER));
  const plan = { stateBytes: limit * MIB, budgetBytes: budget * MIB };
  checkStateFits([folder.path], { shards: 2, coldBytesMax: cold * MIB }, plan, host * MIB);
}

test('a state that was partly on disk is refused without the setting, unless it fits', () => {
  start({});
  start({ wasCold: true, limit: 100, budget: 120 });
  start({ wasCold: true, cold: 20 });
  assert.throws(() => start({ wasCold: true }), /set coldBytesMax again/);
});

test("a state that exceeds the host's memory and the setting is refused, as after a restore", () => {
  assert.throws(() => start({ host: 60 }), /Raise coldBytesMax .* more memory/);
  assert.throws(() => start({ host: 60, cold: 20 }), /Raise coldBytesMax/);
  start({ host: 60, cold: 40 });
  start({ host: 60, budget: 120 });
  start({ host: 60, budget: 0, limit: 0 });
});

test('a shard that fills its 8 GiB while it is loaded names both remedies', () => {
  const [head, ...rest] = Array.from(new KvShard({ key: 'value' }).machine.snapshot(), (chunk) => chunk.slice());
  const store = new KvHashTable(false);
  store.arena.share = () => 1;
  assert.throws(() => [...loadImage(new KvRecords(store), head, rest.values())], /coldBytesMax, or .* more shards/);
});

test.run();
