/** A snapshot that is written early and edited later reads like any other, and is protected by its checksums. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { encodeParts } from '../../../../src/backup/backup-image.ts';
import { crc32c } from '../../../../src/base/crc32c.ts';
import { DraftSnapshot } from '../../../../src/resharding/build/draft-snapshot.ts';
import { encodeEdits } from '../../../../src/storage/snapshot/edits.ts';
import { snapshotFileName } from '../../../../src/storage/snapshot/file-store.ts';
import {
  FRONT_BYTES,
  isEdited,
  readSnapshot,
  readSnapshotChain,
  readSnapshotName,
  type SnapshotSource,
  SnapshotVerifier,
} from '../../../../src/storage/snapshot/format.ts';
import { fileSnapshotReader } from '../../../../src/storage/snapshot/reader.ts';
import { collect } from '../../../support/backup-kit.ts';
import { copyChunks, finish } from '../../../support/shard-set.ts';

const test = suite('resharding/build/draft-snapshot');
const NAME = { clusterId: 77, group: 3, watermark: 2 ** 33 };
const LONG = 'x'.repeat(70_000);
const EDITED = ['new head', LONG, 'aBBd', LONG, 'end'];
let stage = '';

test.before(() => {
  stage = mkdtempSync(join(tmpdir(), 'synod-draft-'));
});
test.after(() => rmSync(stage, { recursive: true }));

function write(): Buffer {
  const draft = new DraftSnapshot(stage, NAME.group, crc32c);
  copyChunks(draft.write(['head', LONG, 'abcd', 'gone'].map((text) => Buffer.from(text))));
  const edit = (chunk: number, offset: number, removed: number, text: string) => ({
    chunk,
    offset,
    removed,
    inserted: Buffer.from(text),
  });
  finish(
    draft.complete(
      NAME,
      [
        edit(0, 0, 4, 'new head'),
        edit(2, 1, 1, 'BB'),
        edit(2, 2, 1, ''),
        edit(3, 0, 4, ''),
        edit(4, 0, 0, LONG),
        edit(4, 0, 0, 'end'),
      ].map((edit) => encodeEdits([edit])),
    ),
  );
  return readFileSync(join(stage, 'group-3', snapshotFileName(NAME.watermark)));
}

const sourceOf = (file: Buffer): SnapshotSource => ({
  size: file.length,
  read: (at, target, size) => target.set(file.subarray(at, at + size)),
});
const read = (file: Buffer): string[] =>
  Array.from(readSnapshot(sourceOf(file), NAME, crc32c, true), (chunk) => Buffer.from(chunk).toString());

function verify(file: Buffer): void {
  const verifier = new SnapshotVerifier(sourceOf(file).read, NAME, crc32c);
  try {
    verifier.advance(file.length >> 1);
    verifier.finish(file.length);
  } finally {
    verifier.close();
  }
}

test('readers see the edited chunks under the final name, and a peer accepts the file', () => {
  const file = write();
  assert.equal(read(file), EDITED);
  assert.equal(readSnapshotName(sourceOf(file)), NAME);
  assert.is(readSnapshotChain(sourceOf(file)), undefined);
  verify(file);
});

test("a changed byte, a missing end and the front of another node's file are damage", () => {
  const file = write();
  const damaged = [
    file.subarray(0, -48),
    Buffer.concat([write().subarray(0, FRONT_BYTES), file.subarray(FRONT_BYTES)]),
  ];
  for (let at = 81; at < file.length; at += 7001) damaged.push(Buffer.from(file).fill(file[at] ^ 1, at, at + 1));
  for (const one of damaged) for (const use of [read, verify]) assert.throws(() => use(one), /is damaged/);
});

test('a backup gets a snapshot without edits', async () => {
  assert.ok(isEdited(sourceOf(write())));
  const image = await fileSnapshotReader(join(stage, 'group-3')).open(1);
  assert.ok(image);
  const file = Buffer.from(await collect(encodeParts(NAME, crc32c, readSnapshot(image.source, NAME, crc32c, true))));
  await image.close();
  assert.equal([isEdited(sourceOf(file)), read(file)], [false, EDITED]);
});

test.run();
