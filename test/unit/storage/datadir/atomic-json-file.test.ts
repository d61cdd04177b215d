/** A small file is written at once or behind; what is newer wins, and nothing is left beside it. */
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { AtomicJsonFile } from '../../../../src/storage/datadir/atomic-json-file.ts';
import { withPnpHandles } from '../../../support/pnp-handles.ts';

const test = suite('storage/datadir/atomic-json-file');
const ours = () => true;
const unexpected = (): void => assert.unreachable();
let root = '';

test.before.each(() => {
  root = mkdtempSync(join(tmpdir(), 'synod-own-'));
});

test.after.each(() => {
  rmSync(root, { recursive: true, force: true });
});

const path = () => join(root, 'own.json');
const read = () => JSON.parse(readFileSync(path(), 'utf8')).n;

test('a background write is reported once it is stored, and names its own file', async () => {
  const file = new AtomicJsonFile<{ n: number }>(path());
  file.write({ n: 1 });
  const named: number[] = [];
  assert.ok(
    await file.writeBehind(
      (fd) => ({ n: statSync(`/dev/fd/${fd}`).ino }),
      ours,
      ({ n }) => named.push(n),
    ),
  );
  assert.equal([named, read()], [[statSync(path()).ino], named[0]]);
});

test('a newer write, another owner or a failure leaves the file unchanged, and no temporary file', async () => {
  const file = new AtomicJsonFile<{ n: number }>(path());
  const overtaken = file.writeBehind(() => ({ n: 1 }), ours, unexpected);
  file.write({ n: 2 });
  assert.not(await overtaken);
  assert.not(
    await file.writeBehind(
      () => ({ n: 3 }),
      () => false,
      unexpected,
    ),
  );
  const failing = (): never => {
    throw new Error('no space');
  };
  const failure = await file.writeBehind(failing, ours, unexpected).catch((error: Error) => error.message);
  assert.equal([failure, read(), readdirSync(root)], ['no space', 2, ['own.json']]);
});

test("under Plug'n'Play, a background write syncs the file, renames it, and syncs the directory", async () => {
  const steps: string[] = [];
  const isStored = await withPnpHandles(
    (synced) => void steps.push(synced.isFile() ? 'file' : 'directory'),
    () =>
      new AtomicJsonFile(path()).writeBehind(
        () => ({ n: 1 }),
        ours,
        () => steps.push('rename'),
      ),
  );
  assert.equal([isStored, read(), steps], [true, 1, ['file', 'rename', 'directory']]);
});

test.run();
