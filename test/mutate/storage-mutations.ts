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
    'a lost directory votes as a new one (S13)',
    SIM,
  ),
  m(
    'storage/wal/open',
    'cut: recovery.endPosition,\n        hasLostState,',
    'cut: recovery.endPosition,\n        hasLostState: options.hasLostState === true,',
    'damage is forgotten at the next restart (S12)',
    SIM,
  ),
  m(
    'storage/wal/recovery',
    'if (this.#floor > this.#prefixEnd)',
    'if (false)',
    'a gap below the durable floor is cut (S11)',
    SIM,
  ),
  m(
    'storage/wal/recovery',
    'else if (this.#prefixEnd !== limit) {',
    'else if (false) {',
    'an older incarnation need not be whole (S11)',
    ['unit/storage/wal/recovery'],
  ),
  m(
    'storage/wal/recovery',
    'this.#loseHeader(base, view.incarnation);',
    'break;',
    'a rotten segment header hides its segment (S11)',
    SIM,
  ),
  m(
    'storage/wal/recovery',
    'if (segments[0].header?.hasLostState === true)\n            this.#onStateLost();',
    '',
    'the mark of who forgot is not read (S12)',
    SIM,
  ),
  m(
    'storage/wal/segment-scan',
    'return crc === this.#words[index + layout.ENTRY_VALUE_CRC_WORD];',
    'return true;',
    'recovery takes a value without its checksum',
    SIM,
  ),
  m('paxos/recovery', '    }\n    state.isRejoining = true;', '    }', 'who forgot votes at once (S12)', SIM),
  m(
    'paxos/recovery',
    'if (state.isRejoining)\n        return;\n    state.isRejoining = true;',
    'return;',
    'an old copy of a disk votes at once (I24)',
    ['sim/sim-copies'],
  ),
  m(
    'storage/datadir/stamp-file',
    'isInDoubt: isCopy || ',
    'isInDoubt: ',
    'a copied directory takes itself for the original (I24)',
    ['unit/storage/datadir/stamp-file'],
  ),
  m(
    'storage/datadir/stamp-file',
    ' || before?.isInDoubt === true',
    '',
    'a copy that starts twice is no copy any more (I24)',
    ['unit/storage/datadir/stamp-file'],
  ),
  m('storage/datadir/stamp-file', " || origin === 'empty'", '', 'an empty directory votes at once (S13)', [
    'unit/storage/datadir/stamp-file',
  ]),
  m(
    'replica/worker/build',
    'if (logs.some(({ log }, index) => log.durablePosition < this.#ends[index]))\n            return;',
    '',
    'a member counts as sound before that is durable (I24)',
    ['unit/replica/worker/build'],
  ),
  m(
    'paxos/election',
    'this.campaignAt = this.#leaderlessCommit;\n        if (state.commitWatermark >= this.campaignAt)',
    'if (state.commitWatermark >= this.#leaderlessCommit)',
    'a candidate that is behind does not plan to catch up first',
    ['unit/paxos/election'],
  ),
  m(
    'paxos/election',
    'if (message[M_COMMIT] > this.#leaderlessCommit)\n            this.#leaderlessCommit = message[M_COMMIT];',
    'if (message[M_COMMIT] > this.campaignAt)\n            this.campaignAt = message[M_COMMIT];',
    'one leaderless member is enough to disturb a leader',
    ['unit/paxos/election', 'sim/partial-meshes'],
  ),
];
