/** The cases of the default run, in the order of its table, and what each is compared with. */

/** Where a load runs. The cases of one setup share a cluster, and so its warm-up. */
export type Setup = 'store' | 'nodes' | 'machine' | 'machine-nodes';
export type Load = keyof typeof LOAD_TITLES;
/** What the same work costs without Synod. */
export type Floor = 'disk' | 'promises' | 'ring' | 'map';

export interface HeadlineCase {
  name: string;
  setup: Setup;
  load: Load;
  /**
   * A floor, or the name of the case that has the same load in one process or with the default shards. In the last form,
   * this case has SHARDED shards, and is left out if the run names a count.
   */
  beside: { floor: Floor } | { inProcess: string } | { unsharded: string };
}

/** The shard count that shows the price of sharding, here and in the suites `service` and `replicated`. */
export const SHARDED = 4;
export const CALLERS = 4096;
/** With more callers, most of the skewed mix would wait for a few keys. */
export const SKEWED_CALLERS = 256;
export const BATCH = 256;

export const HEADLINE_CASES: readonly HeadlineCase[] = [
  { name: 'put-alone', setup: 'store', load: 'put-alone', beside: { floor: 'disk' } },
  { name: 'put-4096', setup: 'store', load: 'put', beside: { floor: 'promises' } },
  { name: 'new-keys', setup: 'store', load: 'put-new', beside: { floor: 'promises' } },
  { name: 'skewed-mix', setup: 'store', load: 'skewed', beside: { floor: 'promises' } },
  { name: 'put-many', setup: 'store', load: 'put-many', beside: { floor: 'promises' } },
  { name: 'lanes', setup: 'store', load: 'lanes', beside: { floor: 'ring' } },
  { name: 'get', setup: 'store', load: 'get', beside: { floor: 'map' } },
  { name: 'sharded-put', setup: 'store', load: 'put', beside: { unsharded: 'put-4096' } },
  { name: 'sharded-lanes', setup: 'store', load: 'lanes', beside: { unsharded: 'lanes' } },
  { name: 'nodes-put-alone', setup: 'nodes', load: 'put-alone', beside: { inProcess: 'put-alone' } },
  { name: 'nodes-put-4096', setup: 'nodes', load: 'put', beside: { inProcess: 'put-4096' } },
  { name: 'nodes-put-many', setup: 'nodes', load: 'put-many', beside: { inProcess: 'put-many' } },
  { name: 'nodes-lanes', setup: 'nodes', load: 'lanes', beside: { inProcess: 'lanes' } },
  { name: 'machine-4096', setup: 'machine', load: 'propose', beside: { floor: 'promises' } },
  { name: 'machine-ids', setup: 'machine', load: 'propose-id', beside: { floor: 'promises' } },
  { name: 'machine-many', setup: 'machine', load: 'propose-many', beside: { floor: 'promises' } },
  { name: 'machine-nodes', setup: 'machine-nodes', load: 'propose', beside: { inProcess: 'machine-4096' } },
];

export const LOAD_TITLES = {
  'put-alone': 'put, one at a time',
  put: 'put, 4,096 at a time',
  'put-new': 'put of new keys, 4,096 at a time',
  skewed: `get and update, skewed, ${SKEWED_CALLERS} at a time`,
  'put-many': `putMany, ${BATCH} entries each`,
  lanes: 'lanes (raw bytes, no promises)',
  get: 'get, one at a time',
  propose: 'propose, 4,096 at a time',
  'propose-id': 'propose with ids, 4,096 at a time',
  'propose-many': `proposeMany, ${BATCH} commands each`,
};

export const FLOORS: Readonly<Record<Floor, { title: string; meaning: string }>> = {
  disk: { title: 'the bare disk', meaning: 'one durable 4 KiB write on each of a majority of the replicas' },
  promises: { title: 'bare promises', meaning: '4,096 callers that only copy their key and value and await a promise' },
  ring: { title: 'bare rings', meaning: "one thread that passes each command through every replica's ring and store" },
  map: { title: 'a bare Map', meaning: 'an awaited lookup of the same keys in a JavaScript Map' },
};

export const PEERS = [
  { key: 'cRaft', title: 'C raft', meaning: 'three durable replicas over TCP, with a state machine that does nothing' },
  { key: 'redis', title: 'Redis', meaning: 'one server without replicas, with appendfsync always' },
] as const;
