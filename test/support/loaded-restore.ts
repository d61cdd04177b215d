/** Begins the restore of the partition `{a}` in a kv machine, without a command. */
import type { KvMachine } from '../../src/machine/kv/machine.ts';
import type { Restore } from '../../src/machine/kv/restored-partitions.ts';
import { PiecePacker } from '../../src/machine-calls/restore-pieces.ts';
import { ENTRY_VALUE } from '../../src/wire/kv/restore-format.ts';

const TAG = Buffer.from('{a}');

export const restoreOf = ({ direct }: KvMachine): Restore => direct.restores.of(TAG) as Restore;

/** Returns the bodies to load, with one value of each of these sizes. */
export function beginRestore({ direct }: KvMachine, sizes: number[]): Uint8Array[] {
  const packer = new PiecePacker(256);
  for (const [n, size] of sizes.entries())
    packer.add({ kind: ENTRY_VALUE, timeMs: 0, key: Buffer.from(`${TAG}${n}`), value: new Uint8Array(size) });
  packer.flush();
  direct.restores.begin(TAG, 1, 1);
  return packer.bodies;
}
