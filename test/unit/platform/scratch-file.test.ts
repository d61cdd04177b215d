import { mkdtempDisposableSync, readdirSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { DiskScratchFile } from '../../../src/platform/scratch-file.ts';

const test = suite('platform/scratch-file');

test('the file begins with its first write, has no name, and refuses a read beyond its end', () => {
  using folder = mkdtempDisposableSync(join(tmpdir(), 'synod-scratch-'));
  const file = new DiskScratchFile(join(folder.path, 'cold'), '0');
  assert.equal(readdirSync(folder.path), []);
  file.write(Uint8Array.of(1, 2, 3, 4), 3, 4096);
  assert.equal(readdirSync(folder.path, { recursive: true }), ['cold']);
  const read = new Uint8Array(4);
  file.read(read, 2, 4097);
  assert.equal([...read], [2, 3, 0, 0]);
  assert.throws(() => file.read(read, 4, 4096), /ends early/);
  file.close();
});

test.run();
