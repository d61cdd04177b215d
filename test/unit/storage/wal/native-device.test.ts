/** The addon's devices against what every device must do; what is special to them is in native/log. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { loadNative } from '../../../../src/platform/addon/binding.ts';
import { NativeDevice, type NativeMode } from '../../../../src/storage/wal/native-device.ts';
import { type DeviceUnderTest, testDevice } from '../../../support/device-suite.ts';
import { probeTemporary } from '../../../support/probe-path.ts';

const { binding } = loadNative('auto');
/** The code path of persistent memory runs here, too; what it stores is volatile. */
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
