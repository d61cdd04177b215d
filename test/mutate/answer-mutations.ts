/** Mutations of refusals, subscriptions and the context of shared reads. */
import { type Mutation, m } from './mutation.ts';

const REFUSALS = ['unit/wire/refusals.test'];
const ANSWERS = ['integration/machines/answers.test'];

export const ANSWER_MUTATIONS: readonly Mutation[] = [
  m(
    'machine/store-backed/store-machine',
    '>= REFUSAL_DATA_FROM ? this.codec',
    '>= 2 ? this.codec',
    'an old log replays to refusals with data',
    REFUSALS,
  ),
  m(
    'wire/refusals',
    '0x20, 0x09, 0x0a, 0x0d',
    '0x20, 0x09, 0x0a, 0x0c',
    "a refusal's data breaks the callers of 0.7",
    REFUSALS,
  ),
  m(
    'machine/definition/typed-replies',
    'bytes.length <= REFUSAL_DATA_BYTES_MAX',
    'true',
    "a refusal's data has no limit",
    REFUSALS,
  ),
  m(
    'machine-calls/query-follower',
    'Buffer.compare(reply, last) !== 0',
    'true',
    'a subscription repeats equal answers',
    ANSWERS,
  ),
  m(
    'store/change-feed',
    'inHandleContext(this.#calls.host, () => this.#run())',
    'this.#run()',
    "a feed keeps its first watch's context",
    ANSWERS,
  ),
  m(
    'store/tag-changes',
    'encodeKeyChanges(after, skip, ranges)',
    'encodeKeyChanges(after, skip, ranges).fill(8, 1, 2)',
    'large values wake idle subscriptions',
    ANSWERS,
  ),
  m(
    'machine/kv/history',
    '(flags & KEY_FLAGS) !== KEY_FLAGS',
    '(flags & KEY_FLAGS) === 0',
    "an older client's query gets another reply",
    ['unit/machine/kv/key-history.test'],
  ),
];
