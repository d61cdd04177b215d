/**
 * Sends a store's transaction, after adding the lock check, lease bookkeeping and idempotency id that its options
 * require. The kv machine binds a key to its lease, and the holder renews one lease record per shard.
 */
import { type Routing, tagOf } from '../api/routing.ts';
import { CommandWriter, type InlineItem } from '../wire/kv/command-writer.ts';
import type { AtomicAnswer } from '../wire/kv/decode.ts';
import { item, leased } from '../wire/kv/encode.ts';
import { CHECK_REVISION } from '../wire/kv/layout.ts';
import { leaseKey } from '../wire/kv/reserved-keys.ts';
import { KV_CONFLICT, KV_OK } from '../wire/kv/single-key.ts';
import { replyEvicted } from './command-ids.ts';
import { type KeepAlive, lost } from './keep-alive.ts';
import { type KvCalls, limitOptions, type SendOptions } from './kv-calls.ts';
import { checkStoreKey, type Guarded, needsKeyCheck } from './machine-values.ts';
import { guardOf, itemOf, type Operation, optionsWithId, sameShard } from './operations.ts';
import type { GuardOptions, Named } from './types.ts';

export interface Command {
  checks: readonly InlineItem[];
  operations: readonly Operation[];
  /** The operations that run instead of `operations` if a check fails. */
  others?: readonly Operation[];
  /** The routing keys of the command's other keys, which must all be in its shard. */
  routes?: readonly string[];
}

interface Committer extends Guarded {
  calls: KvCalls;
  idsKeptMs: number | undefined;
}

const EMPTY = new Uint8Array();
const requestWriter = new CommandWriter();
const NO_REVISION = Number.MAX_SAFE_INTEGER;

/**
 * Encodes and queues a transaction before it returns, and resolves with the result of `finish(answer)`. Rejects with
 * ERR_SYNOD_LOST if the lock in `options.held`, or the lease of a put, is no longer held.
 */
export function commit<Value = AtomicAnswer>(
  store: Committer,
  route: string,
  command: Command,
  options: (GuardOptions & Named) | undefined,
  finish?: (answer: AtomicAnswer) => Value,
): Promise<Value> {
  const isPlain = options?.held === undefined && options?.id === undefined;
  if (
    isPlain &&
    !hasLease(command.operations) &&
    !hasLease(command.others) &&
    isInOneShard(store.calls, route, command) &&
    !mayHaveMachineKey(store, route, command)
  )
    return store.calls.atomic(route, command, limitOptions(options), finish);
  return commitWithOptions(store, route, command, options, finish ?? (unchanged as (answer: AtomicAnswer) => Value));
}

const unchanged = (answer: AtomicAnswer): unknown => answer;
const isLeased = ({ lease }: Operation): boolean => lease !== undefined;
const hasLease = (branch: readonly Operation[] | undefined): boolean => branch?.some(isLeased) === true;

function mayHaveMachineKey(store: Committer, route: string, { routes }: Command): boolean {
  if (!needsKeyCheck(store, route) && routes?.some((other) => needsKeyCheck(store, other)) !== true) return false;
  const routing = store.calls.knownRouting;
  return routing === undefined || routing.isStoreBacked === true;
}

/** Returns false if the keys may be in several shards when the command is sent. A remote client's routing can change. */
function isInOneShard(calls: KvCalls, route: string, { routes }: Command): boolean {
  if (routes === undefined || routes.length === 0) return true;
  const routing = calls.isRemote ? undefined : calls.knownRouting;
  if (routing === undefined) return false;
  const tag = routing.byTag ? tagOf(route) : undefined;
  for (const other of routes) if (other !== route && tagOf(other) !== tag) return false;
  return true;
}

function commitWithOptions<Value>(
  store: Committer,
  route: string,
  { checks, operations, others = [], routes = [] }: Command,
  options: (GuardOptions & Named) | undefined,
  finish: (answer: AtomicAnswer) => Value,
): Promise<Value> {
  const { calls, idsKeptMs } = store;
  try {
    const guard = guardOf(options ?? {});
    const leases = leasesOf([...operations, ...others]);
    const loss = knownLoss(options?.held, leases);
    // An earlier attempt with the same id may have been applied. A command that cannot write fetches its result.
    if (loss !== undefined && options?.id === undefined) throw loss;
    const check =
      loss === undefined
        ? guard?.check
        : itemOf(CHECK_REVISION, (checks[0] ?? operations[0] ?? others[0]).key, EMPTY, NO_REVISION);
    const sending: SendOptions = { ...optionsWithId(options, idsKeptMs), isGuarded: check !== undefined };
    // The shard compares `request` to recognize a retry of an idempotent write. Leave the lock check out of it, so that
    // a retry under a newly acquired lock still counts as the same write.
    if (sending.id !== undefined) sending.request = requestWriter.atomic(checks, operations, others).slice();
    // A lease learns of its record in this shard before the command is sent, so that a concurrent release deletes the
    // record. It is told again afterwards, even after a failure, because the command may have been applied and a
    // renewal in between may have found no record yet.
    let isRegistered = false;
    const register = (isAwaited = false): void => {
      if (isRegistered) for (const lease of leases) lease.addShard(route, isAwaited);
    };
    if (guard !== undefined || leases.length > 0 || routes.length > 0 || needsKeyCheck(store, route))
      sending.onRouted = (routing: Routing): void => {
        checkStoreKey(store, route, routing);
        for (const other of routes) checkStoreKey(store, other, routing);
        for (const other of routes) sameShard(routing, route, other);
        if (guard !== undefined) sameShard(routing, route, guard.route);
        isRegistered = true;
        register(true);
      };
    const onAnswer = (answer: AtomicAnswer): Value => {
      register();
      if (check !== undefined && answer.failed.includes(checks.length))
        throw loss ?? lost(guard?.name as string, 'it expired or was released');
      if (answer.status !== KV_OK && answer.status !== KV_CONFLICT) return finish(answer);
      const added = answer.results.length - (answer.status === KV_OK ? operations : others).length;
      if (added < 0) throw replyEvicted('write', sending.id);
      // Drop the results of the lease records, which precede the caller's operations.
      answer.results.splice(0, added);
      return finish(answer);
    };
    // The lock check comes last, so that the caller's checks keep their indexes in the reply.
    const all = check === undefined ? checks : [...checks, check];
    const command = {
      checks: all,
      operations: bindLeases(operations),
      others: loss === undefined ? bindLeases(others) : [],
    };
    return calls.atomic(route, command, sending, onAnswer, register);
  } catch (error) {
    return Promise.reject(error);
  }
}

function knownLoss(held: GuardOptions['held'], leases: readonly KeepAlive[]): unknown {
  if (held?.signal.aborted) return held.signal.reason;
  const ended = leases.find(({ isOver }) => isOver);
  return ended && lost(ended.name, 'the lease expired or was released');
}

const leasesOf = (branch: readonly Operation[]): KeepAlive[] => [
  ...new Set(branch.flatMap(({ lease }) => lease ?? [])),
];

/** A branch first writes the records of the leases that it uses, so no separate command registers them in the shard. */
function bindLeases(branch: readonly Operation[]): readonly InlineItem[] {
  if (branch.every(({ lease }) => lease === undefined)) return branch;
  return [
    ...leasesOf(branch).map(({ id, ttlMs }) => item.put(leaseKey(id), EMPTY, ttlMs)),
    ...branch.map((one) => (one.lease === undefined ? one : { ...one, ttl: leased(one.lease.id) })),
  ];
}
