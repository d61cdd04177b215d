import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { SynodError } from '../../../src/base/errors.ts';
import { explainAllocation, parseAddressSpace } from '../../../src/platform/address-space.ts';

const test = suite('platform/address-space');

test('reads the soft limit', () => {
  const limits = (soft: string) => `Max locked memory  8  8  bytes\nMax address space   ${soft}   99  bytes\n`;
  assert.equal([limits('42'), limits('unlimited'), ''].map(parseAddressSpace), [42, Infinity, Infinity]);
});

test('a failed allocation names the limit, and other errors stay as they are', () => {
  const { code, message } = explainAllocation(new RangeError('Array buffer allocation failed'), 2 ** 31) as SynodError;
  assert.is(code, 'ERR_SYNOD_CONFIG');
  assert.match(message, 'address space (ulimit -v, which is 2048 MiB)');
  for (const other of [new RangeError('Invalid length'), undefined]) assert.is(explainAllocation(other), other);
});

test.run();
