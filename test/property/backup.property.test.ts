/** Any state of the shards must be restored from a backup, and any flipped bit in the backup must be detected. */
import { existsSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { restore } from '../../src/backup/restore.ts';
import { crc32c } from '../../src/base/crc32c.ts';
import { readRestored } from '../../src/storage/datadir/restored-directory.ts';
import { openSnapshotFile } from '../../src/storage/snapshot/file-store.ts';
import { readSnapshot } from '../../src/storage/snapshot/format.ts';
import { backupOf, KvShard, SLOT } from '../support/backup-kit.ts';

const shards = fc.array(fc.dictionary(fc.string({ minLength: 1, maxLength: 9 }), fc.string({ maxLength: 2000 })), {
  minLength: 1,
  maxLength: 3,
});

const test = suite('property/backup');

test('a restore returns every key of every shard with later revisions, and any flipped bit is rejected', async () => {
  const root = mkdtempSync(join(tmpdir(), 'synod-backup-property-'));
  let run = 0;
  try {
    await fc.assert(
      fc.property(shards, fc.nat(), async (contents, bit) => {
        const texts = contents.map((content) =>
          Object.fromEntries(Object.entries(content).filter(([key]) => !/\p{Surrogate}/u.test(key))),
        );
        const before = texts.map((content) => new KvShard(content));
        const file = join(root, 'file');
        const directory = join(root, String(run++));
        const backup = await backupOf(...before);
        writeFileSync(file, backup);
        await restore(file, directory);
        const clusterId = readRestored(directory, texts.length)?.clusterId ?? 0;
        for (const [group, content] of texts.entries()) {
          const folder = join(directory, 'snapshots', `group-${group}`);
          const source = openSnapshotFile(join(folder, readdirSync(folder)[0] as string));
          const after = new KvShard().restore(readSnapshot(source, { clusterId, group, watermark: SLOT }, crc32c));
          source.close();
          for (const key of Object.keys(content)) assert.is(after.get(key), before[group]?.get(key));
          assert.ok(after.put('k', '') > (before[group] as KvShard).put('k', ''));
        }
        const at = bit % (8 * backup.length);
        backup[at >> 3] = (backup[at >> 3] as number) ^ (1 << (at & 7));
        writeFileSync(file, backup);
        const damaged = await restore(file, `${directory}-x`).catch((error: { code: string }) => error.code);
        assert.is(damaged, 'ERR_SYNOD_BACKUP');
        assert.not(existsSync(`${directory}-x`));
      }),
      { numRuns: 25 },
    );
  } finally {
    rmSync(root, { recursive: true });
  }
});

test.run();
