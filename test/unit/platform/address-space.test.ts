import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { SynodError } from '../../../src/base/errors.ts';
import { explainAllocation, roomForState } from '../../../src/platform/address-space.ts';

const test = suite('platform/address-space');

test('a failed allocation names the limit, and other errors stay as they are', () => {
  const { code, message } = explainAllocation(new RangeError('Array buffer allocation failed'), 2 ** 31) as SynodError;
  assert.is(code, 'ERR_SYNOD_CONFIG');
  assert.match(message, 'address space (ulimit -v, which is 2048 MiB)');
  for (const other of [new RangeError('Invalid length'), undefined]) assert.is(explainAllocation(other), other);
});

test('the room for the state shrinks with what others reserve, but not with its own growth', () => {
  const MIB = 2 ** 20;
  let free = 3512;
  const room = roomForState(() => free * MIB);
  const roomAt = (freeNow: number, grown: number): number => {
    free = freeNow;
    return room(grown * MIB) / MIB;
  };
  assert.equal([roomAt(3512, 0), roomAt(2512, 1000), roomAt(2012, 0), roomAt(400, 0)], [2000, 2000, 1000, 100]);
  assert.ok(roomAt(150, 0) < 0);
  assert.is(roomForState(() => Infinity)(0), Infinity);
});

test.run();
