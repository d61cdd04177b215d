/** Mistakes in packing puts, in reusing large buffers, and in sending a batch one command at a time. */
import { type Mutation, m } from './mutation.ts';

const [PACKER, PUTS] = ['store/put-packer', 'machine/kv/puts'];
const PACKS = ['unit/store/put-packer'];
const APPLYING = ['unit/machine/kv/version-4'];

export const PACK_MUTATIONS: readonly Mutation[] = [
  m(PACKER, ' + ttlBytes >', ' >', 'packs: the TTLs make a pack too long', PACKS),
  m(PACKER, ' || this.#host.packBytesMax === 0', '', 'packs: a pack waits through a resharding', PACKS),
  m(PUTS, 'rules < PACKED_TTLS_FROM || ', '', 'packs: TTLs apply beside 0.13, which refuses them', APPLYING),
  m(PUTS, '* (first + i)', '* i', "packs: a put gets another's TTL", APPLYING),
  m('machine/kv/put-group', ' && !hasTtls', '', 'packs: an overwrite loses its TTL', APPLYING),
  m(
    'client/write-queue',
    '!isRepeatable(entry) && end < entry.end',
    'false',
    'client: unsent commands stay with a slow node',
    ['unit/client/write-queue.test'],
  ),
  m(
    'machine/kv/transaction-reader',
    'this.kind === ITEM_SLICE && !isQuery',
    'false',
    'kv: a slice applies beside 0.13',
    ['resp/getrange'],
  ),
  m('server/resp/ordered-calls', 'this.#logged > 0 ? given', 'false ? given', 'redis: a slice is logged', [
    'resp/getrange',
  ]),
  m(
    'server/resp/parser',
    'this.#reusesBuffers = reusesBuffers',
    'this.#reusesBuffers = true',
    'redis: a kept request is overwritten',
    ['unit/server/resp/parser'],
  ),
  m('server/resp/set-pipeline', ' && ttls.length === 0', '', 'redis: a lone SET loses its TTL', ['resp/set-pipeline']),
];
