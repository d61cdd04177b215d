/** Finds the jobs of all queues that need an operator: those that have failed, and those that hold up a group with their repetitions. */
import { bytes } from '../../api/codecs/codecs.ts';
import { keysOfShards } from '../../api/routing.ts';
import { readUtf8 } from '../../base/utf8.ts';
import { item } from '../../wire/kv/encode.ts';
import { PARKED_DELAYED, PARKED_TAKEN, RANGE_AFTER, RANGE_KEYS } from '../../wire/kv/layout.ts';
import { ATTEMPTS_DEFAULT } from '../../wire/kv/queue-jobs.ts';
import { parkedKey } from '../../wire/kv/reserved-keys.ts';
import { joinKey, RECIPES } from '../keyspace.ts';
import { type Host, KvCalls } from '../kv-calls.ts';
import type { Waiting } from './job-claims.ts';
import { type RecipeStore, recipeStore } from './namespace.ts';
import { queue } from './queue.ts';

export interface TroubledJob {
  queue: string;
  id: string;
  /** A job that is `repeating` has had ATTEMPTS_DEFAULT attempts or more, and will get another. */
  state: 'failed' | 'repeating';
  /** The encoded payload. */
  value: Uint8Array;
  error: string;
  group?: string;
}

/** A worker records the error of a repeating job only if it has no `attemptsMax`, and a lost claim has none. */
const NO_ERROR = 'no error is recorded; see the log of the consumer';
const QUEUES = { from: joinKey(RECIPES, 'queue\0'), to: joinKey(RECIPES, 'queue\x01') };

const recipeOf = (host: Host, name: string): RecipeStore<Uint8Array> => recipeStore(host, 'queue', name, bytes);

/** Lists them queue by queue. A job whose state changes meanwhile may be missed. */
export async function* troubledJobs(host: Host): AsyncGenerator<TroubledJob> {
  for (const name of await queueNames(KvCalls.of(host))) {
    for await (const job of queue(host, name, { codec: bytes }).failed())
      yield { queue: name, state: 'failed', ...job };
    yield* repeatingJobs(recipeOf(host, name));
  }
}

/** Queues a failed job again, or ends the pause of a repeating one. Resolves with false if the job is neither. */
export async function retryJob(host: Host, name: string, id: string): Promise<boolean> {
  if (await queue(host, name).retry(id)) return true;
  const recipe = recipeOf(host, name);
  const place = await placeOfRepeating(recipe, id);
  if (place === undefined) return false;
  const wait = recipe.handle.keys.encode(`wait/${place}`);
  await recipe.calls.atomic(name, { operations: [item.move(parkedKey(PARKED_DELAYED, wait), wait, 0)] });
  return true;
}

/** Deletes a failed job, or a repeating one that is not running. Resolves with false if the job is neither. */
export async function removeJob(host: Host, name: string, id: string): Promise<boolean> {
  const jobs = queue(host, name);
  if (await jobs.remove(id)) return true;
  return (await placeOfRepeating(recipeOf(host, name), id)) !== undefined && (await jobs.cancel(id));
}

async function queueNames(calls: KvCalls): Promise<Set<string>> {
  const names = new Set<string>();
  for (const route of keysOfShards(await calls.host.routing))
    for (let { from } = QUEUES; ;) {
      const [first] = (await calls.range(route, { from, to: QUEUES.to, limit: 1, flags: RANGE_KEYS })).entries;
      if (first === undefined) break;
      const [name] = readUtf8(first.key, QUEUES.from.length).split('\0', 1);
      names.add(name);
      from = joinKey(QUEUES.from, `${name}\x01`);
    }
  return names;
}

/** Returns the forms of a `wait/` key, in the order in which a job passes through them. */
const formsOf = (key: Uint8Array): Uint8Array[] => [parkedKey(PARKED_DELAYED, key), key, parkedKey(PARKED_TAKEN, key)];

async function* repeatingJobs(recipe: RecipeStore<Uint8Array>): AsyncGenerator<TroubledJob> {
  const [all] = recipe.handle.keys.ranges('wait/');
  const ends = formsOf(all.to);
  const listed = new Set<string>();
  for (const [at, from] of formsOf(all.from).entries())
    for await (const [place, { id, error = NO_ERROR }] of longRepeated(recipe, from, ends[at])) {
      const [job, member] = await recipe.store.getMany([`job/${place}`, `group/${place}`]);
      if (job === undefined || member === undefined || listed.has(id)) continue;
      listed.add(id);
      const [group] = readUtf8(member.value).split('\0', 1);
      yield { queue: recipe.name, state: 'repeating', id, error, group, value: job.value };
    }
}

async function* longRepeated(
  { calls, name }: RecipeStore<Uint8Array>,
  from: Uint8Array,
  to: Uint8Array,
): AsyncGenerator<[place: string, Waiting]> {
  for (let range = { from, to, flags: 0 }; ;) {
    const { entries, hasMore } = await calls.range(name, range);
    for (const { key, value } of entries) {
      const waiting = JSON.parse(readUtf8(value)) as Waiting;
      if (waiting.attempt >= ATTEMPTS_DEFAULT) yield [readUtf8(key, from.length), waiting];
    }
    if (!hasMore) return;
    range = { from: entries[entries.length - 1].key, to, flags: RANGE_AFTER };
  }
}

async function placeOfRepeating(recipe: RecipeStore<Uint8Array>, id: string): Promise<string | undefined> {
  const found = await recipe.store.get(`id/${id}`);
  if (found === undefined) return undefined;
  const place = JSON.parse(readUtf8(found.value)) as string;
  if ((await recipe.store.get(`group/${place}`)) === undefined) return undefined;
  for (const key of formsOf(recipe.handle.keys.encode(`wait/${place}`)))
    if (!(await longRepeated(recipe, key, Uint8Array.of(...key, 0)).next()).done) return place;
  return undefined;
}
