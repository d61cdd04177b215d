import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import {
  bytesNeeded,
  commandsThatFit,
  freeDiskBytes,
  freeMemoryBytes,
  missingSpace,
} from '../../../../src/cli/load/free-space.ts';

const DEMAND = { seconds: 10, payload: 64, replicas: 3, logsPerReplica: 1 };

const test = suite('free space');

test('the required space grows with duration, payload, replicas and logs', () => {
  const need = bytesNeeded(DEMAND);
  assert.ok(need > 3 * 10 * 1e6 * 64);
  for (const change of [{ seconds: 11 }, { payload: 65 }, { replicas: 5 }, { logsPerReplica: 2 }]) {
    assert.ok(bytesNeeded({ ...DEMAND, ...change }) > need, JSON.stringify(change));
  }
});

test('the required space is enough for the planned commands', () => {
  const commands = commandsThatFit(bytesNeeded(DEMAND), DEMAND);
  assert.is(commands, 10_000_000);
  assert.ok(commands * 64 * 3 < bytesNeeded(DEMAND));
});

test('the estimate for large commands is limited by disk bandwidth', () => {
  const demand = { ...DEMAND, payload: 1 << 20 };
  assert.ok(bytesNeeded(demand) < 20e9);
  assert.ok(bytesNeeded(demand) > 10e9);
});

test('no command fits if the preallocated segments do not fit', () => {
  assert.is(commandsThatFit(1000, DEMAND), 0);
});

test('the message about missing space names both sizes and the directory', () => {
  assert.is(missingSpace(100, 100, './x'), undefined);
  assert.match(missingSpace(2e9, 1e9, './x') as string, /1\.86 GiB, \.\/x has 954 MiB free/);
});

test('free space is found for a folder that does not exist yet', () => {
  assert.ok(freeDiskBytes('./not/there/yet') > 0);
  assert.ok(Number.isFinite(freeDiskBytes('./not/there/yet')));
  assert.ok(freeMemoryBytes() > 0);
});

test.run();
