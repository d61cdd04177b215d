/** Feeds a group's recovered WAL records, in order, to its Paxos core and driver before the group starts running. */
import { assert } from '../../base/assert.ts';
import type { GroupId, LogPosition, Slot } from '../../base/types.ts';
import { Configuration } from '../../paxos/configuration.ts';
import { isStopSign } from '../../paxos/message.ts';
import type { Replica } from '../../paxos/replica.ts';
import type { ReplicaView } from '../../paxos/replica-view.ts';
import {
  KIND_EPOCH_MARK,
  KIND_FLOOR,
  KIND_LEARNED,
  KIND_MARK,
  KIND_PROMISE,
  KIND_VOTE,
  KIND_VOTE_AGAIN,
} from '../../storage/wal/format.ts';
import { MARK_LOST_STATE } from '../../storage/wal/lost-state.ts';
import type { RecoveredRecord } from '../../storage/wal/wal.ts';

export function markFlags({ voting }: ReplicaView): number {
  return voting === 'lost' ? MARK_LOST_STATE : 0;
}

/** What the machine had produced once all slots below `watermark` were applied (replica/worker/replay-check). */
export interface Checkpoint {
  watermark: Slot;
  /** The digest of all replies. */
  digest: number;
  /** The hash of a plain state, if one was taken at this watermark. */
  stateHash?: number | undefined;
}

export function checkpointOf({ slot, valueCrc, ballot }: RecoveredRecord): Checkpoint {
  return { watermark: slot, digest: valueCrc, stateHash: ballot === 0 ? undefined : (ballot - 1) | 0 };
}

/**
 * The object into which a group's WAL records are recovered: a group driver, or an offline tool that inspects a
 * replica's state.
 */
export interface Recovering {
  readonly groupId: GroupId;
  readonly replica: Pick<Replica, 'state' | 'recovery'>;
  readonly index: { cut(from: Slot): void };
  /** Is told each slot that holds a stop-sign. A caller that does not need the group's members may omit it. */
  readonly border?: { note(slot: Slot): void };
  readonly checkpoints?: Checkpoint[];
  readonly chain?: { note(slot: Slot, length: number, crc: number): void };
  recoverIndex(slot: Slot, position: LogPosition): void;
}

export function recoverRecord(driver: Recovering, record: RecoveredRecord): void {
  const { state, recovery } = driver.replica;
  assert(record.group === driver.groupId, 'a recovered record must belong to this group');
  if (record.kind === KIND_FLOOR && record.slot > 0) {
    // This record is a checkpoint of the reply digest. When it was written, the replica had applied all slots below the
    // record's watermark, so those slots are known to be chosen.
    if (record.epoch === state.configuration.epoch) recovery.commit(record.commitWatermark);
    driver.checkpoints?.push(checkpointOf(record));
    return;
  }
  if (record.epoch > state.configuration.epoch) beginEpoch(driver, record);
  switch (record.kind) {
    case KIND_PROMISE:
      recovery.commit(record.commitWatermark);
      recovery.promise(record.ballot, record.sequence);
      break;
    case KIND_MARK:
    case KIND_EPOCH_MARK:
      recovery.mark(record.ballot, record.slot, record.sequence);
      recovery.commit(record.commitWatermark);
      if (record.valueCrc === MARK_LOST_STATE) recovery.lostState();
      break;
    case KIND_VOTE:
    case KIND_VOTE_AGAIN:
    case KIND_LEARNED:
      recovery.commit(record.commitWatermark);
      recoverSlot(driver, record);
      break;
    case KIND_FLOOR:
      break;
    default:
      assert(false, 'the kind of a recovered record must be known');
  }
  recovery.sequence(record.sequence);
}

/**
 * Starts a new epoch when recovery meets the first surviving record of that epoch. Votes recovered so far belong to an
 * earlier epoch and are discarded. The members are determined once the whole WAL has been read (epoch-transition.ts).
 */
function beginEpoch(driver: Recovering, { epoch, commitWatermark, ballot, sequence }: RecoveredRecord): void {
  const { state, recovery } = driver.replica;
  const { self, nodeId } = state.configuration;
  recovery.epoch(Configuration.unknown(epoch, self, nodeId), commitWatermark, ballot, sequence);
  driver.index.cut(commitWatermark);
}

/**
 * Notes that recovery found a gap in the WAL, so the replica may have lost promises or votes. Unless a promise record
 * follows the gap, the replica must rejoin its group before it votes again.
 */
export function recoverLoss(driver: Recovering): void {
  driver.replica.recovery.lostState();
}

function recoverSlot(driver: Recovering, record: RecoveredRecord): void {
  const ballot = record.kind === KIND_LEARNED ? 0 : record.ballot;
  driver.replica.recovery.value(record.slot, ballot, record.sequence, record.valueLength, record.valueCrc);
  if (record.kind !== KIND_VOTE_AGAIN) driver.recoverIndex(record.slot, record.position);
  driver.chain?.note(record.slot, record.valueLength, record.valueCrc);
  if (isStopSign(record.valueLength)) driver.border?.note(record.slot);
}
