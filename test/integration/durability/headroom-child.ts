/** Grows first segments by 14 MiB while system calls fail, with space for one growth beside the headroom. It prints the outcomes. */
import { mkdirSync, readdirSync, rmSync, statfsSync, writeFileSync } from 'node:fs';
import { constants } from 'node:os';
import { join } from 'node:path';
import { LOG_BLOCK_BYTES } from '../../../src/base/limits.ts';
import { WORKER_WORDS } from '../../../src/rings/layout.ts';
import { NativeDevice } from '../../../src/storage/wal/native-device.ts';
import { FIRST_STEP_BYTES } from '../../../src/storage/wal/segment-opener.ts';
import { type DoubleBinding, loadDouble } from '../../native/double.ts';
import { chunks } from '../../support/log-fixture.ts';
import { until } from '../../support/until.ts';

const { EINTR, EMFILE, ENOSYS, EOPNOTSUPP } = constants.errno;
const FREE_BYTES = 30 * 2 ** 20;
const root = process.argv[2];
const medium = loadDouble() as DoubleBinding;

function open(name: string): NativeDevice {
  mkdirSync(join(root, name));
  const block = new SharedArrayBuffer(WORKER_WORDS * 4);
  const device = new NativeDevice(medium, join(root, name), 'buffered', true, chunks(), block);
  device.openSmall(0, new Uint8Array(new SharedArrayBuffer(LOG_BLOCK_BYTES)), FIRST_STEP_BYTES);
  return device;
}

function grow(device: NativeDevice): Promise<string> {
  let calls = 0;
  return until(() => ++calls > 0 && device.grow(0, FIRST_STEP_BYTES)).then(
    () => 'grown',
    () => (calls === 1 ? 'refused at once' : 'refused late'),
  );
}

async function withFault(
  call: string,
  errno: number,
  run: (devices: NativeDevice[]) => Promise<string[]>,
): Promise<string[]> {
  const devices = ['a', 'b'].map(open);
  const { bavail, bsize } = statfsSync(root);
  writeFileSync(join(root, 'ballast'), new Uint8Array(bavail * bsize - FREE_BYTES));
  medium.mediumReset();
  medium.mediumFail(call, errno === EINTR || errno === EMFILE ? 1 : 0, errno);
  const outcomes = await run(devices);
  medium.mediumReset();
  for (const device of devices) device.close();
  for (const name of readdirSync(root)) rmSync(join(root, name), { recursive: true });
  return outcomes;
}

const together = (devices: NativeDevice[]): Promise<string[]> => Promise.all(devices.map(grow));
console.log(
  JSON.stringify({
    interrupted: await withFault('fallocate:seg', EINTR, together),
    unsupported: await withFault('fallocate:seg', EOPNOTSUPP, together),
    unimplemented: await withFault('fallocate:seg', ENOSYS, together),
    retried: await withFault('open:seg', EMFILE, async ([device]) => [await grow(device), await grow(device)]),
  }),
);
