/** The refusals that concern `coldBytesMax`. */
import { mkdirSync, mkdtempDisposableSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { validateOptions } from '../../../src/config/validate.ts';
import { checkColdHost, checkStateFits } from '../../../src/coordinator/cold-checks.ts';
import { defineMachine } from '../../../src/machine/define-machine.ts';
import { KvMachine } from '../../../src/machine/kv/machine.ts';
import { COLD_FOLDER } from '../../../src/platform/scratch-file.ts';
import { checkPageable } from '../../../src/replica/worker/paging.ts';
import { snapshotPath } from '../../../src/storage/snapshot/file-store.ts';
import { AppliedMachine } from '../../support/applied-machine.ts';

const test = suite('coordinator/cold-checks');
const MIB = 1 << 20;

test('the setting needs a disk and a limit of memory', () => {
  const coldBytesMax = 100 * MIB;
  assert.is(validateOptions({ directory: '/data', coldBytesMax }).coldBytesMax, coldBytesMax);
  assert.throws(() => validateOptions({ durability: 'memory', coldBytesMax }), /keeps nothing on disk/);
  assert.throws(() => validateOptions({ directory: '/data', memoryBytesMax: 0, coldBytesMax }), /unlimited memory/);
});

test('it needs the addon, and a folder that is not in memory', () => {
  const addon = (volatile: boolean) => ({ logOpen: null, probePath: () => ({ volatile }) }) as never;
  checkColdHost(tmpdir(), addon(false));
  assert.throws(() => checkColdHost(tmpdir(), undefined), /needs Linux and the addon/);
  assert.throws(() => checkColdHost(tmpdir(), addon(true)), /tmpfs/);
});

test('it needs a machine whose state is in the store', () => {
  const hosted = (definition: object) => new AppliedMachine(defineMachine(definition as never)).machine;
  const handlers = { apply: () => 0, query: () => 0 };
  checkPageable(new KvMachine());
  checkPageable(hosted({ ...handlers, state: 'store' }));
  assert.throws(() => checkPageable(hosted({ ...handlers, init: () => ({}) })), /state: 'store'/);
});

test('a state that was partly on disk is refused without the setting, unless it fits', () => {
  using folder = mkdtempDisposableSync(join(tmpdir(), 'synod-cold-'));
  const snapshot = snapshotPath(join(folder.path, 'group-1'), 7);
  mkdirSync(join(folder.path, 'group-1'));
  writeFileSync(snapshot, '');
  truncateSync(snapshot, 100 * MIB);
  checkStateFits([folder.path], 2, 50 * MIB);
  mkdirSync(join(folder.path, COLD_FOLDER));
  checkStateFits([folder.path], 2, 100 * MIB);
  assert.throws(() => checkStateFits([folder.path], 2, 50 * MIB), /set coldBytesMax again/);
});

test.run();
