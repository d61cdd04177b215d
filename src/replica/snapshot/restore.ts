/** Reads a group's published snapshots, and restores its state from one. */
import type { Slot } from '../../base/types.ts';
import type { MemberSet } from '../../paxos/member-set.ts';
import {
  type ChainTail,
  type Crc,
  readSnapshot,
  readSnapshotChain,
  readSnapshotMembers,
  type SnapshotName,
} from '../../storage/snapshot/format.ts';
import type { OpenSnapshot, SnapshotStore } from '../../storage/snapshot/store.ts';
import { machineOfImage, type StoredMachine } from '../apply/machine-version.ts';
import { withoutKeys } from '../apply/preloaded-store.ts';
import type { GroupDriver } from '../group/driver.ts';

/**
 * True if `error` means that the snapshot file is corrupt or unreadable. If the machine merely rejects a snapshot's
 * contents, that is not damage, and the file must be kept.
 */
export function isDamage(error: unknown): error is NodeJS.ErrnoException {
  const code = error instanceof Error ? (error as NodeJS.ErrnoException).code : undefined;
  return code === 'ERR_SYNOD_SNAPSHOT_DAMAGED' || code === 'EIO';
}

/** What a snapshot records about the log that it replaces. */
export interface SnapshotContext {
  /** Undefined if the membership had never changed. */
  members: MemberSet | undefined;
  tail: ChainTail | undefined;
}

/** Reads the members and the log hash of a snapshot. Throws if its header is damaged. */
export function readContext(store: SnapshotStore, watermark: Slot): SnapshotContext {
  const source = store.open(watermark);
  try {
    return { members: readSnapshotMembers(source), tail: readSnapshotChain(source) };
  } finally {
    source.close();
  }
}

/** Returns the machine that a snapshot names, or undefined if it names none or cannot be read. */
export function readMachine(store: SnapshotStore, name: SnapshotName, crc: Crc): StoredMachine | undefined {
  let source: OpenSnapshot | undefined;
  try {
    source = store.open(name.watermark);
    const [head] = readSnapshot(source, name, crc);
    return machineOfImage(head);
  } catch {
    return undefined;
  } finally {
    source?.close();
  }
}

/**
 * Replaces a group's state with a published snapshot. Each step restores one chunk of about 256 KiB, which takes about
 * half a millisecond. `onBytes` reports progress. With `adoptKeys`, the keys are not read (apply/preloaded-store).
 *
 * @throws {SynodError} `ERR_SYNOD_SNAPSHOT_DAMAGED` if the file is corrupt. The state is then unusable until another
 * restore.
 */
export function* restoreSnapshot(
  store: SnapshotStore,
  clusterId: number,
  watermark: Slot,
  driver: GroupDriver,
  crc: Crc,
  onBytes: (bytes: number, size: number) => void = () => {},
  adoptKeys?: () => void,
): Generator<void> {
  const source = store.open(watermark);
  try {
    const chunks = readSnapshot(source, { clusterId, group: driver.groupId, watermark }, crc);
    const image = adoptKeys === undefined ? chunks : withoutKeys(chunks);
    adoptKeys?.();
    yield* driver.applier.restore(counted(image, source.size, onBytes));
  } finally {
    source.close();
  }
}

function* counted(
  chunks: Iterable<Uint8Array>,
  size: number,
  onBytes: (bytes: number, size: number) => void,
): Generator<Uint8Array> {
  let bytes = 0;
  for (const chunk of chunks) {
    bytes += chunk.length;
    onBytes(Math.min(bytes, size), size);
    yield chunk;
  }
}
