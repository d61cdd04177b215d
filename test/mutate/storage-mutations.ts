/**
 * Mutations that the simulator's disk, link and member faults must detect: damage, lost state, rejoining, and elections
 * with broken links.
 */
import { DEVICE_MUTATIONS } from './device-mutations.ts';
import { type Mutation, m } from './mutation.ts';

const SIM = ['sim'];

export const STORAGE_MUTATIONS: readonly Mutation[] = [
  ...DEVICE_MUTATIONS,
  m(
    'storage/wal/open',
    'recovery.damage !== undefined || options.hasLostState === true',
    'recovery.damage !== undefined',
    'a member that lost its directory votes as if it were new (S13)',
    SIM,
  ),
  m(
    'storage/wal/open',
    'cut: recovery.endPosition,\n        hasLostState,',
    'cut: recovery.endPosition,\n        hasLostState: options.hasLostState === true,',
    'log damage is forgotten at the next restart (S12)',
    SIM,
  ),
  m(
    'storage/wal/recovery',
    'if (this.#floor > this.#prefixEnd)',
    'if (false)',
    'a gap in records that were known to be durable is treated as a torn write (S11)',
    SIM,
  ),
  m(
    'storage/wal/recovery',
    'else if (this.#prefixEnd !== limit) {',
    'else if (false) {',
    'a gap in the log of an earlier run is not detected (S11)',
    ['unit/storage/wal/recovery'],
  ),
  m(
    'storage/wal/recovery',
    'this.#loseHeader(base, view.incarnation);',
    'break;',
    'a segment with a corrupt header is skipped silently (S11)',
    SIM,
  ),
  m(
    'storage/wal/recovery',
    'if (segments[0].header?.hasLostState === true)\n            this.#onStateLost();',
    '',
    'recovery ignores the flag that records a loss of state (S12)',
    SIM,
  ),
  m(
    'storage/wal/segment-scan',
    'return crc === this.#words[index + layout.ENTRY_VALUE_CRC_WORD];',
    'return true;',
    'recovery does not verify the checksum of a value',
    SIM,
  ),
  m(
    'paxos/recovery',
    "state.onVotingEvent('loss');",
    '',
    'a member that lost its state votes without rejoining (S12)',
    SIM,
  ),
  m(
    'paxos/recovery',
    "state.onVotingEvent(isRolledBack ? 'rollback' : 'copy');",
    '',
    'a member with an old copy of its disk votes at once (I24)',
    ['sim/sim-copies'],
  ),
  m(
    'storage/datadir/stamp-file',
    'isInDoubt: isCopy || ',
    'isInDoubt: ',
    'a copied directory is not detected as a copy (I24)',
    ['unit/storage/datadir/stamp-file'],
  ),
  m(
    'storage/datadir/stamp-file',
    ' || before?.isInDoubt === true',
    '',
    'a copy counts as verified at its second start (I24)',
    ['unit/storage/datadir/stamp-file'],
  ),
  m(
    'storage/datadir/stamp-file',
    " || origin === 'empty'",
    '',
    'a member with an empty directory votes at once (S13)',
    ['unit/storage/datadir/stamp-file'],
  ),
  m(
    'replica/worker/build',
    'if (logs.some(({ log }, index) => log.durablePosition < this.#ends[index]))\n            return;',
    '',
    'a member counts as verified before its rejoin is durable (I24)',
    ['unit/replica/worker/build'],
  ),
  m(
    'paxos/election',
    'this.campaignAt = this.#leaderlessCommit;\n        if (state.commitWatermark >= this.campaignAt)',
    'if (state.commitWatermark >= this.#leaderlessCommit)',
    'a lagging candidate does not defer its campaign until it has caught up',
    ['unit/paxos/election'],
  ),
  m(
    'paxos/election',
    'if (message[M_COMMIT] > this.#leaderlessCommit)\n            this.#leaderlessCommit = message[M_COMMIT];',
    'if (message[M_COMMIT] > this.campaignAt)\n            this.campaignAt = message[M_COMMIT];',
    'one member without a leader is enough to start an election',
    ['unit/paxos/election', 'sim/partial-meshes'],
  ),
];
