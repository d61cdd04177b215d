/**
 * The JSON schemas of the endpoint's responses. They mirror the types in api/status/status.ts and api/status/overview.ts.
 */
import { EXPIRING_PARTS } from '../../api/status/credential-status.ts';
import { ROLES, STAGE_NAMES } from '../../api/status/status.ts';

export const [STRING, INTEGER, NUMBER, BOOLEAN] = ['string', 'integer', 'number', 'boolean'].map((type) => ({ type }));
export const arrayOf = (items: object) => ({ type: 'array', items });
export const INTEGERS = arrayOf(INTEGER);
export const ref = (name: string) => ({ $ref: `#/components/schemas/${name}` });
export const object = (properties: Record<string, object>, optional: Record<string, object> = {}) => ({
  type: 'object',
  required: Object.keys(properties),
  properties: { ...properties, ...optional },
});
const words = (...values: readonly string[]) => ({ type: 'string', enum: values });
const orNull = (schema: object) => ({ oneOf: [schema, { type: 'null' }] });
/**
 * Builds the `properties` of a JSON schema in which every property named in the space-separated list `names` has the
 * type `schema`.
 */
const each = (names: string, schema: object) => Object.fromEntries(names.split(' ').map((name) => [name, schema]));

const LOG = words('sound', 'full', 'slow', 'failed');
const LEVEL = words('ok', 'wait', 'warn', 'bad');
const REPLICA = {
  role: words(...ROLES),
  ...each('ballot commitWatermark appliedWatermark slotsBehind commands elections digest keys stateBytes', INTEGER),
  snapshot: ref('SnapshotStatus'),
};
const MESSAGES = each('pending oldestMs failed', INTEGER);
const INDEXES = { ...each('isBuilding isFull', BOOLEAN), progress: NUMBER };
const INDEXES_OPTIONAL = { incomplete: arrayOf(STRING), unsortable: INTEGER };
const REPLICA_OPTIONAL = {
  stuckGroups: INTEGER,
  indexes: object({ ...INDEXES, isAwaited: BOOLEAN, ...each('entries bytes failures', INTEGER) }, INDEXES_OPTIONAL),
  messages: object({ ...MESSAGES, ...each('lost orphaned', INTEGER) }),
  readGrants: object({ isHeld: BOOLEAN, ...each('localReads holders stalls', INTEGER) }),
};
const SHARD = each('shard leader preferred', INTEGER);
const SHARD_PROBLEMS = { ...each('error divergence refusal', STRING), isForked: BOOLEAN, refusedCalls: INTEGER };
const MEMORY = { ...each('usedBytes limitBytes', INTEGER), isFull: BOOLEAN };
const ENGINE = {
  durability: STRING,
  memory: object({ ...MEMORY, ...each('budgetBytes coldBytes coldLimitBytes coldReads', INTEGER), coldReadMs: NUMBER }),
  workers: arrayOf(ref('WorkerStatus')),
};
const ENGINE_OPTIONAL = {
  machine: ref('MachineStatus'),
  archive: object({ location: STRING, isWriter: BOOLEAN }, { lagMs: NUMBER, error: STRING }),
  calls: object({ duration: ref('Histogram') }, each('writes reads inFlight', INTEGER)),
};

const STATUS_SCHEMAS = {
  Histogram: object({ boundsMs: arrayOf(NUMBER), within: INTEGERS, count: INTEGER, sumMs: NUMBER }),
  SnapshotStatus: object(
    {
      ...each('watermark bytes taken installed failures sentBytes keptBytes diskBytes', INTEGER),
      ...each('ageMs durationMs', NUMBER),
    },
    { error: STRING, isNeeded: BOOLEAN },
  ),
  WorkerStatus: object({
    ...each('replica worker restarts recoveredRecords recoveredBytes flushes logBytes logKeptBytes heapBytes', INTEGER),
    ...each('isUp durable native', BOOLEAN),
    ...each('device deviceReason', STRING),
    log: LOG,
    flushMs: NUMBER,
    stages: arrayOf(
      object({
        stage: words(...STAGE_NAMES),
        timed: INTEGER,
        p50Ms: NUMBER,
        p99Ms: NUMBER,
        duration: ref('Histogram'),
      }),
    ),
  }),
  MachineStatus: object(
    {
      name: orNull(STRING),
      kind: words('plain', 'store', 'raw'),
      codec: orNull(STRING),
      isInstalled: BOOLEAN,
      ...each('version activeVersion', INTEGER),
      members: arrayOf(object({ id: INTEGER, version: orNull(INTEGER) })),
    },
    { isPartitioned: BOOLEAN },
  ),
  LinkStatus: object({
    state: words('down', 'connecting', 'up'),
    transport: words('tcp', 'tls', 'shm', 'rdma', 'none'),
    ...each('provider reason', STRING),
    ...each('rttUs bulkRttUs', NUMBER),
    ...each('node linkNumber connects refusals', INTEGER),
    ...each('framesOut bytesOut burstsOut dropsOut framesIn bytesIn burstsIn dropsIn', INTEGER),
  }),
  MemberStatus: object(
    { id: INTEGER, host: STRING, port: INTEGER, votes: BOOLEAN },
    { isLearning: BOOLEAN, ...each('shardsArrived slotsBehind', INTEGER) },
  ),
  NodeStatus: object(
    {
      ...ENGINE,
      ...each('id epoch', INTEGER),
      isChanging: BOOLEAN,
      shards: arrayOf(object({ ...SHARD, ...REPLICA }, { ...SHARD_PROBLEMS, ...REPLICA_OPTIONAL })),
      links: arrayOf(ref('LinkStatus')),
      members: arrayOf(ref('MemberStatus')),
    },
    {
      ...ENGINE_OPTIONAL,
      listen: object({ host: STRING, port: INTEGER }),
      ...each('removed withoutVote catchingUp withLostRecords pacedBy leftBehind', INTEGERS),
      unverified: STRING,
      reshard: object(
        {
          isPaused: BOOLEAN,
          wishes: arrayOf(object({ ...each('node shards', INTEGER), workers: { type: ['integer', 'string'] } })),
          awaited: INTEGERS,
          detail: STRING,
        },
        { buildsInPause: STRING },
      ),
    },
  ),
  ClusterStatus: object(
    {
      ...ENGINE,
      shards: arrayOf(
        object(
          { ...SHARD, replicas: arrayOf(object({ ...REPLICA, ...each('replica error', INTEGER) }, REPLICA_OPTIONAL)) },
          SHARD_PROBLEMS,
        ),
      ),
    },
    ENGINE_OPTIONAL,
  ),
};

const OVERVIEW_SCHEMAS = {
  MemberOverview: object(
    {
      ...each('name address', STRING),
      url: orNull(STRING),
      state: words('up', 'down', 'starting', 'joining', 'unknown'),
      log: LOG,
      ...each('votes isHeard', BOOLEAN),
      ...each('since logRate kept restarts', NUMBER),
      ...each('flushMs behind free certificateEnd snapshotAgeMs', orNull(NUMBER)),
      unlinked: INTEGERS,
    },
    {
      ...each(
        'isNonVoting isLearning isNew isConnecting isUnreachable isUnsettled isCatchingUp hasLostRecords',
        BOOLEAN,
      ),
      calls: object(each('rate readRate inFlight', NUMBER)),
      clockOffsetMs: NUMBER,
      lag: words('setsPace', 'leftBehind'),
      fault: words('forked', 'diverged', 'stopped'),
      mismatch: words('history', 'state'),
      endingPart: words(...EXPIRING_PARTS),
      unusableFiles: arrayOf(STRING),
    },
  ),
  Overview: object(
    {
      level: LEVEL,
      kind: words('node', 'replica'),
      ...each('title text cluster device leaders scope', STRING),
      ...each('voting needed self', INTEGER),
      ...each('at since observedSince rate readRate inFlight acknowledged', NUMBER),
      ...each('canBreak durable', BOOLEAN),
      ...each('p50 p99 lost', orNull(NUMBER)),
      stages: orNull(arrayOf(arrayOf(NUMBER))),
      memory: object(
        { ...MEMORY, keys: INTEGER, shards: arrayOf(arrayOf(orNull(INTEGER))) },
        { cold: object(each('bytes limitBytes reads', INTEGER)) },
      ),
      problems: arrayOf(object({ level: LEVEL, since: NUMBER, ...each('what why where command', STRING) })),
      nodes: arrayOf(ref('MemberOverview')),
      events: arrayOf(object({ at: NUMBER, text: STRING, level: LEVEL })),
    },
    {
      indexes: object(INDEXES, INDEXES_OPTIONAL),
      refusedCalls: INTEGER,
      messages: object(MESSAGES),
      archive: object({ lagMs: orNull(NUMBER) }),
      isCutOff: BOOLEAN,
    },
  ),
};

export const SCHEMAS = {
  Error: object({
    error: object(
      { code: STRING, message: STRING, retryable: BOOLEAN },
      {
        machineCode: { type: ['string', 'number'] },
        encodedData: STRING,
        issues: arrayOf(object({ message: STRING }, { path: arrayOf({ type: ['string', 'number'] }) })),
        entry: INTEGER,
        overloaded: BOOLEAN,
      },
    ),
  }),
  Readiness: object(
    { ready: BOOLEAN, withoutLeader: INTEGERS, withoutSpace: INTEGERS },
    each('withoutVote withoutIndexes', INTEGERS),
  ),
  ...STATUS_SCHEMAS,
  ...OVERVIEW_SCHEMAS,
};
