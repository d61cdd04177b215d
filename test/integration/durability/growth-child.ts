/** Grows a first segment by 14 MiB with more and more free space, on a volume with 4 MiB of headroom. It prints the outcomes. */
import { rmSync, statfsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { LOG_BLOCK_BYTES } from '../../../src/base/limits.ts';
import { loadNative } from '../../../src/platform/addon/binding.ts';
import { WORKER_WORDS } from '../../../src/rings/layout.ts';
import { openDevice } from '../../../src/storage/wal/open-device.ts';
import { FIRST_STEP_BYTES } from '../../../src/storage/wal/segment-opener.ts';
import { chunks } from '../../support/log-fixture.ts';
import { until } from '../../support/until.ts';

const [root, durability] = process.argv.slice(2) as [string, 'buffered' | 'fs'];
const block = new SharedArrayBuffer(WORKER_WORDS * 4);
const { binding } = loadNative('auto');
const { device } = openDevice({ durability, directory: join(root, 'log'), chunks: chunks(), block, binding });
device.openSmall?.(0, new Uint8Array(new SharedArrayBuffer(LOG_BLOCK_BYTES)), FIRST_STEP_BYTES);

const outcomes: string[] = [];
for (const freeMib of [10, 16, 20]) {
  const { bavail, bsize } = statfsSync(root);
  writeFileSync(join(root, 'ballast'), new Uint8Array(bavail * bsize - freeMib * 2 ** 20));
  let calls = 0;
  const grow = (): boolean => {
    calls += 1;
    return device.grow?.(0, FIRST_STEP_BYTES) === true;
  };
  outcomes.push(
    await until(grow).then(
      () => 'grown',
      () => (calls === 1 ? 'refused at once' : 'refused late'),
    ),
  );
  rmSync(join(root, 'ballast'));
}
device.close();
console.log(JSON.stringify(outcomes));
