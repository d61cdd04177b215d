/** Mistakes that let one partition reach another, or make a result depend on the shard count. */
import { type Mutation, m } from './mutation.ts';

const KEYS = 'api/partitions';
const ATOMIC = 'machine-calls/atomic-calls';
const QUERY = 'machine/indexes/query-indexes';
const MACHINE = 'machine/store-backed/store-machine';
const REQUESTS = ['unit/machine-calls/machine-call'];
const COPIES = ['unit/machine/hosting/late-copies'];
const STORIES = ['sim/nodes/tenants/tenants'];

const mutation = (file: string, find: string, replace: string, why: string, killers = STORIES): Mutation =>
  m(file, find, replace, `tenants: ${why}`, killers);

export const PARTITION_MUTATIONS: readonly Mutation[] = [
  mutation(
    'wire/typed-protocol',
    'hasPartitions ? checkedWholeKey(key) :',
    "hasPartitions ? '{a}' + localKeyOf(checkedWholeKey(key)) :",
    'a payload loses its partition',
  ),
  mutation('machine/hosting/late-copies', 'number <= found', 'number < found', 'the last call applies again', COPIES),
  mutation('machine/hosting/late-copies', 'Math.max(', 'Math.min(', 'a sender is forgotten before its ids', COPIES),
  mutation(
    'machine/hosting/request-records',
    'mayBeCopy && wasDropped(',
    'mayBeCopy && Boolean(',
    'an overtaken call is refused',
    COPIES,
  ),
  mutation(
    'wire/kv/request-numbers',
    'this.#last === NUMBER_MAX',
    'this.#sender.length === 0',
    'the numbers wrap around',
    COPIES,
  ),
  mutation('client/write-queue', 'this.#numbers.stamp(command)', '', 'a late copy outlives a drop', [
    'sim/nodes/tenants/drops',
  ]),
  mutation(KEYS, 'if (isWholeKey(key))', 'if (isWholeKey(key) || /^[^{]/.test(key))', 'a key needs no partition'),
  mutation(KEYS, ' && !/\\p{Surrogate}/u.test(key)', '', 'a partition may have a lone surrogate', [
    'property/partition-keys',
  ]),
  mutation('machine/store-backed/nested-calls', '!hasBrace(key)', 'true', 'a call takes a key with braces'),
  mutation(
    ATOMIC,
    'if (!entry[0].startsWith(partition))',
    'if (false)',
    'a caller sends a transaction across partitions',
  ),
  mutation(
    QUERY,
    '? [partition, ...parts] : parts',
    "? ['a', ...parts] : parts",
    "a query reads another partition's index",
  ),
  mutation(QUERY, "undefined : 'local'", "undefined : 'whole'", "a query's index yields whole keys"),
  mutation(
    'machine/indexes/shard-index',
    'writeParts(draft, 0, [partition])',
    'writeParts(draft, 0, [partition.normalize()])',
    'two partitions share their index entries',
  ),
  mutation(
    'machine-calls/index-reader',
    "isPartitioned ? 'whole'",
    "isPartitioned ? 'local'",
    "a handle's index yields local keys",
  ),
  mutation(
    'machine-calls/index-reader',
    '[routeOfPartition(first.value)]',
    'keysOfShards(routing).slice(0, 1)',
    "a handle's index asks the wrong shard",
  ),
  mutation(
    'machine-calls/machine-call',
    'protocol.isPartitioned ? key : tagOrNone(key)',
    'tagOrNone(key)',
    "a command's id belongs to its partition",
  ),
  mutation(
    'machine-calls/machine-call',
    'protocol.isPartitioned ? key : tagOrNone(key)',
    'protocol.isPartitioned ? key.slice(partitionOf(key).length) || key : tagOrNone(key)',
    "a command's id belongs to its local key",
    REQUESTS,
  ),
  mutation(
    ATOMIC,
    '? partitionOf(entries[0][0]) :',
    '? entries[0][0] :',
    "a transaction's id belongs to its first key",
  ),
  mutation(
    'machine-calls/machine-call',
    'routeHashOf(key)',
    'routeHashOf(key.slice(partitionOf(key).length) || "k")',
    'resharding separates an id from its partition',
    REQUESTS,
  ),
  mutation(
    MACHINE,
    'seenFrom(readUtf8(bytes, toAt, extraAt), sender)',
    'seenFrom(sender, sender)',
    'a foreign sender seems to be local',
  ),
  mutation(
    MACHINE,
    'readSet.appendTo(reply, this.context.partition)',
    "readSet.appendTo(reply, this.context.partition && 'a')",
    'a subscription follows another partition',
  ),
];

const inBytes = (file: string, find: string, replace: string, why: string): Mutation =>
  m(file, find, replace, `tenant bytes: ${why}`, ['integration/machines/partitions']);

/** The simulator's callers encode their own keys, and so reach none of these checks. */
export const PARTITION_BYTE_MUTATIONS: readonly Mutation[] = [
  inBytes(MACHINE, 'if (at < 0)', 'if (false)', 'a shard takes any key'),
  inBytes(MACHINE, 'this.context.partition !== partition', 'false', 'a shard takes entries of two partitions'),
  inBytes(MACHINE, '!this.isPartitioned || shards === 1', 'true', 'a shard takes the key of another'),
  inBytes('machine/hosting/command-gate', '!key.startsWith(partition)', 'false', 'a node passes on two partitions'),
  inBytes('machine-calls/machine-call', 'isPartitioned ? ownerOfId(command)', 'false ? 0', 'an id belongs to the tag'),
  inBytes(
    'machine-calls/machine-call',
    'isPartitioned ? ownerOfId',
    'true ? ownerOfId',
    'the ids of other machines change',
  ),
];
