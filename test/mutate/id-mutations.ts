/** Mistakes in the log of ids, which let a repeat apply twice, keep an id too long, or make replicas differ. */
import { type Mutation, m } from './mutation.ts';

const LOG = 'machine/kv/id-log';
const IMAGE = 'machine/kv/image';
const REQUESTS = 'machine/hosting/request-records';
const DROPS = 'machine/kv/dropped-partitions';
const UNIT = ['unit/machine/kv/id-log'];
const MODEL = ['property/ids'];
const EARLY_BUILD = ['property/reshard-changes'];

const mutation = (file: string, find: string, replace: string, why: string, killers = UNIT): Mutation =>
  m(file, find, replace, `log of ids: ${why}`, killers);

export const ID_MUTATIONS: readonly Mutation[] = [
  mutation(LOG, 'logTimeMs + keptMs', 'logTimeMs + keptMs - 1', 'an id ends early'),
  mutation(LOG, 'block) <= logTimeMs', 'block) < logTimeMs', 'an id answers until it is freed'),
  mutation(LOG, 'list = listFor(keptMs)', 'list = 0', 'a long-lived id keeps others in memory'),
  mutation(LOG, 'this.#stampOf(newest) + 1', '0', 'the keys of an image are out of order', EARLY_BUILD),
  mutation(LOG, 'store.watcher?.beforeChange(block);', '', 'a snapshot loses what is freed meanwhile'),
  mutation(LOG, 'this.#store.noteChange(block);', '', 'an early build misses new ids', EARLY_BUILD),
  mutation(LOG, 'this.#store.revision(block) > revision', 'false', "a sweep frees the next tenant's ids"),
  mutation(LOG, 'this.#store.revision(next) <= revision', 'true', 'a snapshot has later ids'),
  mutation(IMAGE, 'store.ids.shift(found, expiryAt(words, at));', '', 'an early build keeps old times', EARLY_BUILD),
  mutation(IMAGE, 'store.countRequest(block, 1);', '', 'a drop after a restart leaves the oldest ids', MODEL),
  mutation(IMAGE, 'yield* store.slots.fit(store.count);', '', 'a restore takes more memory'),
  mutation('machine/kv/records', '&& this.drops.hides(block) ? 0', '&& false ? 0', 'a dropped id answers'),
  mutation('machine/kv/idempotency', 'store.recordCount > 0', 'false', "the store's ids of 0.13 are lost", MODEL),
  mutation('machine/kv/idempotency', 'rules >= ID_LOG_FROM', 'true', 'the store logs ids beside 0.13', MODEL),
  mutation(REQUESTS, 'store.recordCount > 0', 'request.rules < ID_LOG_FROM', 'an upgrade forgets the ids', MODEL),
  mutation(REQUESTS, 'rules >= ID_LOG_FROM &&', '', 'a machine logs ids beside 0.13', MODEL),
  mutation(DROPS, '!this.skipsIds ||', '', 'an old log replays with other steps of a drop', MODEL),
  mutation(DROPS, 'store.routedRequests > 0', 'true', "a drop reads the store's ids", MODEL),
  mutation(
    'resharding/build/placement',
    'tagOfId ?? tagOfPartitionKey(key)',
    "tagOfId ? Buffer.from('{other}') : tagOfPartitionKey(key)",
    "resharding misplaces a partition's ids",
  ),
  mutation(IMAGE, 'store.ids.after(0, this.#revision)', '0', 'a backup lacks the ids', ['sim/nodes/promises/model']),
];
