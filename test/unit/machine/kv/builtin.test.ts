/** Tests which kv machine is loaded. property/kv-native tests the behavior of the native one. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { createMachine } from '../../../../src/machine/kv/builtin.ts';
import { KvMachine } from '../../../../src/machine/kv/machine.ts';
import { kv } from '../../../../src/machine/kv/protocol/single-key.ts';
import { NativeMachine, nativeOpener } from '../../../../src/machine/native-machine.ts';
import { loadNative } from '../../../../src/platform/addon/binding.ts';
import { MachineCalls } from '../../../support/machine-calls.ts';

const test = suite('machine/kv/builtin');

const OPTIONS = { groupId: 0, replicaIndex: 0 };
const { binding } = loadNative('auto');

test('the portable machine is used if the addon is missing or cannot allocate memory', () => {
  assert.instance(createMachine(OPTIONS), KvMachine);
  assert.instance(createMachine({ ...OPTIONS, openNative: () => 'its state could not be allocated' }), KvMachine);
});

const withAddon = binding === undefined ? test.skip : test;

withAddon('with the addon, the native machine is used, and it accepts single commands and queries', () => {
  const machine = createMachine({ ...OPTIONS, openNative: nativeOpener(binding, 0, 0) });
  assert.instance(machine, NativeMachine);
  const calls = new MachineCalls(machine);
  assert.is(kv.decodeReply(calls.apply(kv.put('a', 'one'))).revision, 1);
  assert.is(Buffer.from(kv.decodeReply(calls.query(kv.get('a'))).value ?? []).toString(), 'one');
  assert.is(machine.dueMs?.(), Number.POSITIVE_INFINITY);
  assert.is(machine.snapshotBytesKept?.(), 0);
  const portable = new KvMachine();
  const twin = new MachineCalls(portable);
  twin.apply(kv.put('a', 'one'));
  for (const both of [calls, twin]) both.apply(kv.put('b', 'x'.repeat(60_000)));
  assert.ok(portable.memoryShare() > 60_000 / 2 ** 33 && portable.memoryShare() < 200_000 / 2 ** 33);
  assert.is(machine.memoryShare?.(), portable.memoryShare());
});

test.run();
