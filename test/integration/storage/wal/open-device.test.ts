/** Tests which device is selected for a path, and how its durability is reported. */
import { cpSync, existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LOG_SEGMENT_BYTES } from '../../../../src/base/limits.ts';
import { kv, openCluster } from '../../../../src/index.ts';
import { loadNative, type NativeBinding } from '../../../../src/platform/addon/binding.ts';
import { alignedMemory } from '../../../../src/platform/memory/aligned-memory.ts';
import { FSYNC_STRATEGY } from '../../../../src/platform/os.ts';
import { WORKER_WORDS } from '../../../../src/rings/layout.ts';
import { NativeDevice, type NativeMode } from '../../../../src/storage/wal/native-device.ts';
import {
  type DeviceOptions,
  MemoryDevice,
  type OpenedDevice,
  openDevice,
} from '../../../../src/storage/wal/open-device.ts';
import { type DeviceUnderTest, hasCode, testDevice } from '../../../support/device-suite.ts';
import { probeTemporary } from '../../../support/probe-path.ts';

const VOLATILE = '/dev/shm';
const { binding } = loadNative('auto');
const chunks = [alignedMemory(LOG_SEGMENT_BYTES)];
const block = new SharedArrayBuffer(WORKER_WORDS * 4);

const test = suite<{ directory: string }>('storage/wal/open-device');
const withAddon = binding === undefined ? test.skip : test;
const withVolatile = binding?.probePath(VOLATILE).volatile ? test : test.skip;

test.before.each((context) => {
  context.directory = join(mkdtempSync(join(tmpdir(), 'synod-open-')), 'log');
});
test.after.each(({ directory }) => rmSync(join(directory, '..'), { recursive: true }));

/** Opens a device, closes it, and returns its description. */
function opened(directory: string, durability: DeviceOptions['durability'], addon = binding): OpenedDevice {
  const result = openDevice({ durability, directory, chunks, block, binding: addon });
  result.device.close();
  return result;
}

/** Returns an addon that reports no support for direct writes. */
function withoutDirect(addon: NativeBinding): NativeBinding {
  return { ...addon, probePath: (path) => ({ ...addon.probePath(path), direct: false }) };
}

test('memory makes no directory and is not durable', ({ directory }) => {
  const { device, durable, reason } = opened(directory, 'memory');
  assert.is(device.name, 'memory');
  assert.not(durable);
  assert.match(reason, /nothing is written to disk/);
  assert.not(existsSync(directory));
});

withAddon('a volume without flock causes a warning', ({ directory }) => {
  assert.is(opened(directory, 'buffered').warning, undefined);
  const addon: NativeBinding = { ...binding!, probePath: (path) => ({ ...binding!.probePath(path), locks: false }) };
  assert.match(
    opened(directory, 'buffered', addon).warning ?? '',
    /does not support flock, .* Mount the volume with locking/,
  );
});

test('fs needs no addon, and auto without one is fs', ({ directory }) => {
  for (const durability of ['fs', 'auto'] as const) {
    const { device, durable } = openDevice({ durability, directory, chunks, block, binding: undefined });
    device.close();
    assert.is(device.name, 'fs');
    assert.is(durable, device.durable);
    assert.ok(existsSync(directory));
  }
  assert.is(opened(directory, 'fs').reason.split(';')[0], `set by the durability option (${FSYNC_STRATEGY.means})`);
});

test('modes that need the addon are rejected without it, with a remedy', ({ directory }) => {
  for (const durability of ['dax', 'direct', 'buffered'] as const) {
    const open = () => openDevice({ durability, directory, chunks, block, binding: undefined });
    assert.throws(open, hasCode('ERR_SYNOD_DURABILITY'));
    assert.throws(open, /npm run build/);
  }
});

withAddon('auto is direct where the path allows it, buffered elsewhere', ({ directory }) => {
  const { direct } = probeTemporary(binding!);
  assert.is(opened(directory, 'auto').device.name, direct ? 'direct' : 'buffered');
  const elsewhere = opened(directory, 'auto', withoutDirect(binding!));
  assert.is(elsewhere.device.name, 'buffered');
  assert.match(elsewhere.reason, /buffered/);
});

withAddon('direct is rejected, not replaced, if the path does not support it', ({ directory }) => {
  assert.throws(() => opened(directory, 'direct', withoutDirect(binding!)), hasCode('ERR_SYNOD_DURABILITY'));
});

withAddon('buffered is used on request even if direct would work', ({ directory }) => {
  const { device, reason } = opened(directory, 'buffered');
  assert.is(device.name, 'buffered');
  assert.match(reason, /^set by the durability option \(write \+ fdatasync/);
});

withAddon('persistent memory is used only on request, and rejected if its stores are not durable', ({ directory }) => {
  const { dax } = probeTemporary(binding!);
  if (!dax) assert.throws(() => opened(directory, 'dax'), hasCode('ERR_SYNOD_DURABILITY'));
  if (!dax) assert.throws(() => opened(directory, 'dax'), /MAP_SYNC/);
  const isTried: string[] = [];
  const persistent: NativeBinding = {
    ...binding!,
    probePath: (path) => ({ ...binding!.probePath(path), dax: true, direct: true }),
    logOpen: (path, mode, mayUseRing) => {
      isTried.push(mode);
      return binding!.logOpen(path, 'buffered', mayUseRing);
    },
  };
  for (const durability of ['auto', 'dax'] as const) opened(directory, durability, persistent);
  assert.equal(isTried, ['direct', 'dax']);
});

withVolatile('a directory that was written with dax opens with auto, and then with dax again', async () => {
  const directory = mkdtempSync(join(VOLATILE, 'synod-open-'));
  const logger = { debug() {}, info() {}, warn() {}, error() {} };
  // A stop would write a snapshot, so each start gets a copy of a running cluster's files and must replay its log.
  const settings = { replicas: 1, shards: 1, spinUs: 0, snapshotLogBytes: 0, snapshotIntervalMs: 0, logger };
  try {
    for (const [round, durability] of (['dax', 'auto', 'dax'] as const).entries()) {
      const home = join(directory, `${round}`);
      await using cluster = await openCluster({ ...settings, directory: home, durability });
      assert.is(cluster.status().workers[0].device === 'dax', durability === 'dax');
      for (let i = 1; i <= 5; i++) assert.is(await kv(cluster).increment('count'), 5 * round + i);
      cpSync(home, join(directory, `${round + 1}`), {
        recursive: true,
        filter: (path) => !/lock[^/]*$|\.tmp$/.test(path),
      });
    }
  } finally {
    rmSync(directory, { recursive: true });
  }
});

withVolatile('no device on a volatile file system is reported as durable', () => {
  const directory = mkdtempSync(join(VOLATILE, 'synod-open-'));
  try {
    for (const durability of ['auto', 'dax', 'buffered', 'fs'] as const) {
      const { device, durable, reason } = opened(directory, durability);
      assert.not(durable, durability);
      assert.not(device.durable, durability);
      assert.match(reason, /volatile/);
    }
    assert.throws(() => opened(directory, 'direct'), hasCode('ERR_SYNOD_DURABILITY'));
  } finally {
    rmSync(directory, { recursive: true });
  }
});

// The device of a volatile log.

test('says that it is not durable', () => {
  const device = new MemoryDevice();
  assert.equal([device.name, device.durable, device.error()], ['memory', false, 0]);
});

test('counts every submission at once', () => {
  const device = new MemoryDevice();
  for (let n = 0; n < 3; n++) device.submit();
  assert.is(device.durableCount(), 3);
});

test('has no disk to read from', () => assert.throws(() => new MemoryDevice().read(), /no disk/));

test.run();

// Runs the conformance suite on the addon's devices. test/native/log tests what is specific to them.
/** The dax code path also works on this tmpfs, although the data is volatile. */
const SHARED_MEMORY = '/dev/shm';

function device(name: NativeMode, mayUseRing = true): Pick<DeviceUnderTest, 'name' | 'make'> {
  const make: DeviceUnderTest['make'] = ({ directory, chunks, block }) =>
    new NativeDevice(binding!, directory, name, true, chunks, block, mayUseRing);
  return { name, make };
}

if (binding !== undefined) {
  testDevice(device('buffered'));
  if (probeTemporary(binding).direct) {
    testDevice(device('direct'));
    testDevice({ ...device('direct', false), variant: ' by threads' });
  }
  if (binding.probePath(SHARED_MEMORY).volatile) testDevice({ ...device('dax'), parent: SHARED_MEMORY });
}

const nativeDeviceTest = suite('storage/wal/native-device');
(binding === undefined ? nativeDeviceTest.skip : nativeDeviceTest)('the addon is there to be tested', () => {
  assert.ok(binding!.abi() > 0);
});
nativeDeviceTest.run();
