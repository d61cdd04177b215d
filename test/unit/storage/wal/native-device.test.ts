/** Runs the conformance suite on the addon's devices. test/native/log tests what is specific to them. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { loadNative } from '../../../../src/platform/addon/binding.ts';
import { NativeDevice, type NativeMode } from '../../../../src/storage/wal/native-device.ts';
import { type DeviceUnderTest, testDevice } from '../../../support/device-suite.ts';
import { probeTemporary } from '../../../support/probe-path.ts';

const { binding } = loadNative('auto');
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

const test = suite('storage/wal/native-device');
(binding === undefined ? test.skip : test)('the addon is there to be tested', () => {
  assert.ok(binding!.abi() > 0);
});
test.run();
