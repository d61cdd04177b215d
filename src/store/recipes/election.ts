/** Elects a leader among the application's processes. It is independent of the leaders of the shards. */
import { json } from '../../api/codecs/codecs.ts';
import type { ReadOptions } from '../../api/options.ts';
import { checkOptions, withDefaults } from '../check-options.ts';
import type { Host } from '../kv-calls.ts';
import type { HoldOptions, Lock } from '../types.ts';
import { type RecipeStore, recipeStore } from './namespace.ts';
import { enter, type QueueTicket } from './wait-queue.ts';

/** An election among all processes that open the same name. At most one of them leads at a time. */
export interface Election {
  /**
   * Waits until this process is the leader. The other processes can then read `value`, for example this process's
   * address.
   */
  campaign(value?: string, options?: { signal?: AbortSignal; timeout?: number }): Promise<Lock>;
  /** Reads the current leader. Resolves with undefined if there is none. */
  leader(options?: ReadOptions): Promise<Leader | undefined>;
  /** Yields the current leader and then each change, with undefined while there is no leader. */
  watch(options?: { signal?: AbortSignal }): AsyncIterable<Leader | undefined>;
}

/** The current leader of an election. */
export interface Leader {
  /** The value that the leader passed to `campaign`. */
  value: string;
  /** The fencing token, which is higher for each new leader. */
  token: number;
}

/**
 * Opens an election. Candidates become leader in the order of their calls to `campaign`.
 * @param options `ttlMs` is how long a leader that died keeps the others waiting. Default: 10,000. `timeout` and
 * `signal` apply to every call.
 * @example
 * await using term = await election(cluster, 'scheduler').campaign('http://10.0.0.1:8080');
 */
export function election(host: Host, name: string, given?: Partial<HoldOptions>): Election {
  checkOptions('election', given);
  const options = given ?? {};
  const recipe = recipeStore<QueueTicket>(host, 'election', name);
  // The watch that all waiters share must not have one caller's limits, so reads have a store of their own.
  const reads = recipeStore<QueueTicket>(host, 'election', name, json, options);
  return {
    async campaign(value = '', waiting = {}) {
      checkOptions('election.campaign', waiting);
      const signals = [options.signal, waiting?.signal].filter((one) => one != null);
      const any = signals.length === 0 ? {} : { signal: AbortSignal.any(signals) };
      const holding = { ...options, ...withDefaults(waiting, options), ...any };
      return (await enter(recipe, { mode: 'exclusive', value }, holding)) as Lock;
    },
    async leader(reading) {
      checkOptions('election.leader', reading);
      const entries = await reads.store.list('', reading).toArray();
      return firstOf(entries.map(({ value, revision }) => ({ value: value.value ?? '', token: revision })));
    },
    watch(watching = {}) {
      checkOptions('election.watch', watching);
      return leaders(reads, watching ?? {});
    },
  };
}

function firstOf(leaders: Iterable<Leader>): Leader | undefined {
  let first: Leader | undefined;
  for (const leader of leaders) if (first === undefined || leader.token < first.token) first = leader;
  return first;
}

async function* leaders(
  recipe: RecipeStore<QueueTicket>,
  { signal }: { signal?: AbortSignal },
): AsyncGenerator<Leader | undefined> {
  // The candidates by key. After the initial listing has been sorted, the map stays ordered by fencing token, because
  // each new candidate has a higher token than all earlier ones.
  let all = new Map<string, Leader>();
  let reported: number | undefined;
  let isListed = false;
  for await (const change of recipe.store.watch('', { initial: true, ...(signal === undefined ? {} : { signal }) })) {
    if (change.type === 'reset') {
      all.clear();
      isListed = false;
    } else if (change.type === 'ready') {
      all = new Map([...all].sort(([, a], [, b]) => a.token - b.token));
      isListed = true;
    } else if (change.type === 'put') all.set(change.key, { value: change.value.value ?? '', token: change.revision });
    else all.delete(change.key);
    if (!isListed) continue;
    const leader: Leader | undefined = all.values().next().value;
    const token = leader?.token ?? 0;
    if (token === reported) continue;
    reported = token;
    yield leader;
  }
}
