/**
 * Mutations of snapshots: the kv machine's copy-on-write view, the format, taking, sending, receiving and log
 * truncation.
 */
import { type Mutation, m } from './mutation.ts';

const MACHINES = ['property/machine-snapshots', 'unit/machine/'];

export const SNAPSHOT_MUTATIONS: readonly Mutation[] = [
  m(
    'machine/kv/arena',
    'this.keep(released, size);',
    '',
    'a block that is used again is lost to the image (S16)',
    MACHINES,
  ),
  m('machine/kv/arena', 'this.keep(block, FIRST_BLOCK);', '', 'a released block is lost to the image (S16)', MACHINES),
  m(
    'machine/kv/hash-table',
    'this.#frozen.keep(this.#table, 2 * slot, 2);',
    '{ }',
    'a table slot that changes is lost to the image (S16)',
    MACHINES,
  ),
  m('replica/snapshot/writer', 'this.releasable = 0;', '', 'the log is given up to a damaged snapshot (S16)', [
    'unit/replica/snapshot/manager',
  ]),
  m('machine/kv/copy-on-write', 'this.#restore(from);', '', 'an image of words as they are by now (S16)', MACHINES),
  m(
    'replica/apply/session-table',
    'if (this.#frozen !== undefined)\n            this.#keep(index);\n        this.replies(index).append(',
    'this.replies(index).append(',
    'replies of later commands in the image (S16)',
    ['unit/replica/apply/session-table'],
  ),
  m(
    'storage/snapshot/format',
    'blockCrc(this.#crc, this.#bytes, this.#at, this.#size, this.#chained)',
    'blockCrc(this.#crc, this.#bytes, this.#at, this.#size, this.#word(3) === 0 ? 0 : 0)',
    'checksums of blocks that stand alone',
    ['unit/storage/snapshot/format'],
  ),
  m('replica/snapshot/receiver', 'return isDamage(error) ||', 'return', 'rot during a restore stops the group', [
    'sim',
  ]),
  m(
    'storage/snapshot/format',
    "throw new SynodError('ERR_SYNOD_SNAPSHOT_DAMAGED', 'The header of a snapshot is damaged.');",
    'return undefined;',
    'a rotten header means the first epoch',
    ['unit/replica/snapshot/receiver'],
  ),
  m('paxos/replica', 'this.#election.campaignAt > 0', 'false', 'a campaign waits for slots that were recovered', [
    'sim/vetoes',
  ]),
  m('replica/snapshot/receiver', 'target.size + length > size', 'false', 'a part beyond the end of its snapshot', [
    'unit/replica/snapshot/receiver',
  ]),
  m(
    'replica/snapshot/sender',
    'if (this.#checks.has(watermark))\n            return;\n        const opened',
    'const opened',
    'a doubted snapshot is served while it is checked',
    ['unit/replica/snapshot/sender'],
  ),
  m(
    'replica/snapshot/manager',
    'isHeld ? Math.min(this.writer.releasable, needed) : this.writer.releasable',
    'this.writer.releasable',
    'the log goes though a live member needs it',
    ['unit/replica/snapshot/manager'],
  ),
  m(
    'replica/snapshot/manager',
    'position - this.#heldFrom < Math.min(bound, heldBytesMax)',
    'true',
    'a member that lags holds the log for ever',
    ['unit/replica/snapshot/manager'],
  ),
  m(
    'paxos/catch-up',
    'isAlive && commit >= state.truncationPoint',
    'commit >= state.truncationPoint',
    'a dead member holds the log',
    ['unit/replica/snapshot/manager'],
  ),
  m(
    'replica/snapshot/writer',
    'this.releasable = kept[0];',
    'this.releasable = target.watermark;',
    'truncate behind the newest snapshot only (S16)',
    ['unit/replica/snapshot/writer'],
  ),
  m(
    'replica/worker/stopped-groups',
    'if (this.#log.durablePosition < this.#end)\n            return 0;',
    '',
    'give up what a stopped group needs before it is durable anew (S14)',
    ['unit/replica/worker/stopped-groups'],
  ),
  m(
    'replica/worker/stopped-groups',
    'if (!isWhole || !isMovable(driver))',
    'if (true)',
    'one command that no machine can apply stops truncation for all',
    ['unit/replica/worker/stopped-groups'],
  ),
  m(
    'replica/group/record-rewriter',
    'if (window.learned[i] === 1)\n            return 0;\n',
    'return 0;\n',
    'take the votes of a group that stands still for chosen when they are written anew (S5)',
    ['unit/replica/group/record-rewriter'],
  ),
  m('paxos/catch-up', 'words[at + M_SLOT] = state.truncationPoint;', '', 'a mark without its truncation point (S16)', [
    'unit/paxos/catch-up',
  ]),
  m(
    'replica/snapshot/receiver',
    'message[SNAPSHOT_PART_OFFSET] !== target.size',
    'false',
    'take parts of a snapshot in any order',
    ['unit/replica/snapshot/receiver'],
  ),
  m(
    'replica/group/driver',
    'this.#drain();\n            this.mark();',
    'this.#drain();',
    'install a snapshot without a mark (S16)',
    ['unit/replica/snapshot/receiver'],
  ),
  m(
    'replica/snapshot/manager',
    'if (driver.applier.isRestoring)',
    'if (false)',
    'apply the log to what a damaged snapshot left in the machine (S16)',
    ['unit/replica/snapshot/manager'],
  ),
  m(
    'replica/group/driver',
    'state.hasState ? this.replica.commitWatermark : 0',
    'state.lacksImage ? 0 : this.replica.commitWatermark',
    'apply while an image is put in place (V6)',
    ['unit/replica/snapshot/receiver'],
  ),
  m(
    'replica/apply/applier',
    'yield* this.#sessions.restore(image);',
    'this.digest = head[1];\n        yield* this.#sessions.restore(image);',
    'tell the digest of an image before its watermark (V6)',
    ['unit/replica/apply/applier'],
  ),
  m(
    'replica/requests/read-queue',
    'if (!this.#driver.replica.state.hasState)',
    'if (false)',
    'answer reads while an image is put in place (V6)',
    ['unit/replica/requests/read-queue'],
  ),
  m(
    'replica/worker/group-runner',
    '!state.hasState || (isLeader && applied < recoveryEnd)',
    'isLeader && applied < recoveryEnd',
    'complete commands from sessions that are half restored (V6)',
    ['unit/replica/worker/group-runner'],
  ),
  m(
    'paxos/election',
    'return hasState && configuration.isMember',
    'return configuration.isMember',
    'stand for leader without a state',
    ['unit/paxos/election'],
  ),
  m(
    'storage/snapshot/file-store',
    'if (this.#state === SNAPSHOT_FAILED)\n            return;',
    '',
    'publish what a failed flush did not bring to the medium (S16)',
    ['unit/storage/snapshot/file-store'],
  ),
  m(
    'storage/snapshot/file-store',
    'this.#state = SNAPSHOT_PUBLISHING;\n        if (this.#flushes === 0)',
    'this.#state = SNAPSHOT_PUBLISHING;\n        if (true)',
    'name a snapshot before its flushes were answered (S16)',
    ['unit/storage/snapshot/file-store'],
  ),
  m(
    'replica/snapshot/writer',
    "code === 'ERR_SYNOD_SNAPSHOT_DAMAGED' || code === 'EIO'",
    'true',
    'throw away a snapshot that the machine refuses (S16)',
    ['unit/replica/snapshot/manager'],
  ),
];
