/** Mutations of the rules by which nodes change their shard count (resharding/nodes/agreement.ts). */
import { type Mutation, m } from './mutation.ts';

const RULES = 'resharding/nodes/agreement';
const NODE = 'resharding/nodes/reshard-node';
const SOURCE = 'resharding/nodes/source-node';
const DIRECTORY = 'storage/datadir/node-generation';
const UNIT = ['unit/resharding/nodes/agreement'];
const STATUS = ['unit/resharding/nodes/source-node'];
const SIM = ['sim/nodes/shards/resharding.test'];

const ROLLING = ['sim/nodes/shards/rolling.test'];
const HANDLES = ['integration/resharding/rolling'];

export const RESHARD_MUTATIONS: readonly Mutation[] = [
  m(
    'resharding/nodes/wishes',
    'workers === wish.workers',
    'workers !== undefined',
    'rolling: a pause before the deployment has reached every member (R8)',
    ['unit/resharding/nodes/wishes'],
  ),
  m(NODE, '+ SILENCE_MS', '+ Infinity', 'rolling: the callers wait for a lost member until the deadline', ROLLING),
  m(
    'resharding/nodes/rolling',
    'pause.limit(this.#config.maxPauseMs);',
    '',
    'rolling: a stuck member holds the pause',
    ROLLING,
  ),
  m(
    'resharding/nodes/rolling',
    'pause.floors = floorsOf(old);',
    '',
    'rolling: reads go backward after a failed attempt',
    ROLLING,
  ),
  m(
    'resharding/nodes/retries',
    'this.#stalledBy = failure.stalledBy;',
    '',
    'rolling: a stuck member causes pause after pause',
    ROLLING,
  ),
  m('resharding/nodes/retries', 'isOwn ? undefined :', 'isOwn ? 0 :', 'rolling: a refused change is repeated', ROLLING),
  m(NODE, 'this.#answers = answers;', '', 'rolling: the member that held up the pause is not named', ROLLING),
  m(
    'resharding/nodes/retries',
    'isOwn: !isWaiting',
    'isOwn: true',
    'rolling: a node that waits for a link at the deadline asks for its own restart',
    ['unit/resharding/nodes/retries'],
  ),
  m(
    'resharding/paused-calls',
    'this.#check(key, copy);',
    '',
    'rolling: a waiting command writes a key to the wrong shard',
    HANDLES,
  ),
  m(
    'handles/handle',
    'KvCalls.reroute(this, routing);',
    '',
    'rolling: puts are packed by the old shard count',
    HANDLES,
  ),
  m(
    RULES,
    'report?.shards === own.shards',
    'report !== undefined',
    'resharding: members that ask for different counts go on (R1)',
    UNIT,
  ),
  m(
    'open/open-node',
    'startNode(old, { machine, material, held: kept, notice, isSource: true })',
    'startNode(old, { machine, material, held: kept, notice, isSource: true }).then((one) => openNodeEndpoint(new Node(one), old, () => {}).then(() => one))',
    'resharding: a node that asks has callers (R1)',
    SIM,
  ),
  m(
    NODE,
    '!(await node.passBarrier(this.#ports.pause?.deadline))',
    'false',
    'resharding: the snapshots need not hold the acknowledged writes (R2)',
    SIM,
  ),
  m(SOURCE, 'if (isChanging)', 'if (false)', 'resharding: a change of members need not have ended (R2)', STATUS),
  m(
    SOURCE,
    'machine.activeVersion < machine.version',
    'false',
    'resharding: a version switch need not have ended (R2)',
    STATUS,
  ),
  m(
    NODE,
    'node.isFrozen && absent.some(',
    'false && absent.some(',
    'resharding: the timers stay stopped after a member has left',
    SIM,
  ),
  m(RULES, '${nonces} ${cut}', '${nonces}', 'resharding: members build from different slots (R3)', UNIT),
  m(RULES, '${nonces} ${cut}', '${cut}', 'resharding: an abandoned attempt can be continued (R3)', UNIT),
  m(
    RULES,
    "answers.every(isSame) ? 'prepare' : 'differ'",
    "'prepare'",
    'resharding: different builds are accepted (R4)',
    SIM,
  ),
  m(
    RULES,
    "awaited.length === 0 ? { outcome: 'commit'",
    "true ? { outcome: 'commit'",
    'resharding: a member commits before all have prepared (R5)',
    SIM,
  ),
  m(
    RULES,
    'answers.some(hasCommitted)',
    'false',
    'resharding: a member that missed the commit does not learn of it (R5)',
    SIM,
  ),
  m(
    RULES,
    'staying.length === 0',
    'staying.length < answers.length',
    'resharding: a member abandons although another may have committed (R6)',
    SIM,
  ),
  m(
    RULES,
    "return { outcome: 'withdraw'",
    "return { outcome: 'abandon'",
    'resharding: a member abandons before the others have withdrawn (R6)',
    UNIT,
  ),
  m(NODE, 'if (later !== undefined)', 'if (false)', 'resharding: an old copy with the request waits forever (R7)', SIM),
  m(
    'coordinator/membership/announcements',
    'this.#ports.onSuperseded?.(by)',
    'void 0',
    'resharding: an old volume serves the old shards (R7)',
    SIM,
  ),
  m(DIRECTORY, 'if (!isResharding(directory))', 'if (true)', 'resharding: a prepared build is deleted', SIM),
  m(
    DIRECTORY,
    'keepsStamp: true',
    'keepsStamp: false',
    'resharding: the new shards need every member at their first start',
    SIM,
  ),
  m(
    RULES,
    "reshard.step !== 'committed'",
    "reshard.step === 'asking'",
    'resharding: a restarted node keeps serving while the others wait for it in an attempt',
    ['unit/resharding/nodes/wishes'],
  ),
  m(
    'resharding/nodes/at-start',
    'finishGeneration(directory);',
    '',
    'resharding: an interrupted switch is not completed',
    SIM,
  ),
  m(NODE, '!this.isRefusedByPeer', 'false', 'resharding: a refusal does not reach the other members', SIM),
];
