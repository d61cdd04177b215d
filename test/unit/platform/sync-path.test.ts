import * as nodeFs from 'node:fs';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { syncDirectory } from '../../../src/platform/sync-path.ts';

const test = suite('platform/sync-path');

test('a failed sync is reported, and its descriptor is closed', () => {
  const closed: number[] = [];
  const fsyncSync = (): void => {
    throw new Error('EIO');
  };
  const fs = { ...nodeFs, openSync: () => 7, fsyncSync, closeSync: (file: number) => void closed.push(file) };
  assert.throws(() => syncDirectory('data', fs), /EIO/);
  assert.equal(closed, [7]);
});

test.run();
