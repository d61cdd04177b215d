/** Mutations of the limits, refusals and tools around `coldBytesMax`. */
import { type Mutation, m } from './mutation.ts';

const CHECKS = ['unit/coordinator/cold-checks'];
const LIMIT = ['unit/coordinator/memory-limit'];
const READY = ['unit/coordinator/ready-limit'];
const REPLAY = ['unit/backup/replay-pager'];

export const COLD_OPERATION_MUTATIONS: readonly Mutation[] = [
  m(
    'coordinator/memory-limit',
    'else if (inMemory > 0)',
    'else if (false)',
    'cold: a member without it overflows',
    LIMIT,
  ),
  m('config/layout-plan', 'stateBytes - coldBytesMax', 'stateBytes', 'cold: no worker can be added', [
    'unit/config/layout-plan',
  ]),
  m('coordinator/cold-checks', 'hostBytes) + coldBytesMax', 'Infinity)', 'cold: a start exhausts the memory', CHECKS),
  m('machine/kv/image', 'throw shardTooLarge();', ';', 'cold: a shard above 8 GiB names no remedy', CHECKS),
  m('coordinator/readiness', 'slotsBehind < this.#slotsBehind', 'true', 'cold: ready() waits for a stuck node', READY),
  m('backup/shard-replay', 'this[Symbol.dispose]();', '', 'cold: replayed shards pile up', REPLAY),
  m('backup/spooled-image', 'crc32(bytes) !== checksum', 'false', 'cold: a damaged tenant is restored', REPLAY),
];
