/** A native kv machine reserves 8 GiB of address space. A process with very many shards must not run out of it. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { createMachine } from '../../src/machine/kv/builtin.ts';
import { KvMachine } from '../../src/machine/kv/machine.ts';
import { nativeOpener } from '../../src/machine/native-machine.ts';
import { loadNative } from '../../src/platform/addon/binding.ts';

const { binding } = loadNative('auto');
const test = suite('native/address-space');
const onLinux = binding !== undefined && process.platform === 'linux' ? test : test.skip;

onLinux('beyond 12,288 native kv machines, replicas get the TypeScript machine', () => {
  const opened = Array.from({ length: 16_384 }, (_, group) => binding?.machineOpen('kv', group, 0));
  const machine = createMachine({ groupId: 0, replicaIndex: 0, openNative: nativeOpener(binding, 0, 0) });
  assert.instance(machine, KvMachine);
  assert.is(opened.filter((state) => typeof state !== 'string').length, 12_288);
});

test.run();
