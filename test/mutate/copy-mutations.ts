/** Mutations of the rules that keep messages exact in backups (B1) and resharding (B2), and report their loss (B3). */
import { type Mutation, m } from './mutation.ts';

const HOLD = ['unit/backup/message-hold'];
const IMAGES = ['unit/resharding/build/message-repartition'];
const CHANGES = ['property/reshard-changes'];
const IDS = ['unit/resharding/build/placement'];
const RELAY = ['resharding/stopped-relay'];
const SIM = ['sim/nodes/shards/message-copies'];

export const COPY_MUTATIONS: readonly Mutation[] = [
  m('backup/live-source', 'keys.length > 1', 'false', 'copies: a backup does not hold the messages (B1)', SIM),
  m(
    'backup/take',
    'wasHeld ?? !(await hasSent())',
    'wasHeld ?? true',
    'copies: a backup misses the first messages of a machine (B1)',
    HOLD,
  ),
  m(
    'backup/message-hold',
    'return this.#isUnbroken;',
    'return true;',
    'copies: a backup succeeds although its hold has expired (B1)',
    HOLD,
  ),
  m('backup/rewritten-image', 'kind === RESERVED_HOLD', 'false', 'copies: a restore keeps the hold (B1)', SIM),
  m('open/open-cluster', 'void made.relay.stop();', ';', 'copies: a cluster relays while it is captured (B2)', RELAY),
  m('open/start-node', 'void coordinator.relay.stop();', ';', 'copies: a node relays while it is captured (B2)', RELAY),
  m(
    'resharding/build/message-repartition',
    'isAfter(message.atMs, numberOfKey(key), this.#channels.cursorOf(shard, shardOfKey(key)))',
    'true',
    'copies: resharding keeps delivered messages (B2)',
    IMAGES,
  ),
  m(
    'resharding/build/message-repartition',
    'one.message.atMs - other.message.atMs',
    '0',
    'copies: dates decrease in a merged channel (B2)',
    IMAGES,
  ),
  m(
    'capture/message-channels',
    'gap === 0',
    'gap >= 0',
    'copies: messages whose effects are lost are not reported (B3)',
    IMAGES,
  ),
  m(
    'backup/force-new-cluster',
    'channels.read(shard, step.value.image())',
    'step.value.image()',
    'copies: recover does not report the loss of messages (B3)',
    SIM,
  ),
  m(
    'resharding/build/kv-repartition',
    '(existed ? place.hash : 0)',
    '0',
    'copies: the checksum depends on the base',
    CHANGES,
  ),
  m(
    'resharding/build/kv-repartition',
    'retire(this.#chunks[chunk], 0);',
    '',
    "copies: a patch keeps the base's messages",
    CHANGES,
  ),
  m(
    'resharding/build/kv-repartition',
    'hash: last.hash',
    'hash: find(words, at).hash',
    'copies: the checksum depends on the rounds',
    ['unit/resharding/build/golden-shards'],
  ),
  m(
    'resharding/nodes/reshard-node',
    '&& this.#ports.pause?.isOverdue !== true',
    '',
    'copies: a refusal holds the pause beyond its deadline',
    ['sim/nodes/shards/rolling'],
  ),
  m('resharding/build/time-shift', 'lateMs >= 0 &&', '', 'copies: a planned shift shortens a time to live', CHANGES),
  m(
    'machine/hosting/request-records',
    'rules >= ROUTED_IDS_FROM &&',
    'true &&',
    'copies: an old log stores routed ids',
    IDS,
  ),
  m('resharding/build/repartition', 'needed <= storeBytesMax', 'true', 'copies: copied ids may fill the store', IDS),
];
