/** Mistakes by which a full state grows, refuses what would free it, or reports a wrong limit. */
import { type Mutation, m } from './mutation.ts';

const SHARD = ['unit/machine/store-backed/growth'];
const NODE = ['unit/coordinator/calls/full-state-calls'];
const LIMIT = ['unit/coordinator/state-capacity'];
const MACHINE = 'machine/store-backed/store-machine';
const CALLS = 'coordinator/calls/full-state-calls';
const TRIALS = 'machine/hosting/trials';

const mutation = (file: string, find: string, replace: string, why: string, killers: string[]): Mutation =>
  m(file, find, replace, `full state: ${why}`, killers);

export const FULL_STATE_MUTATIONS: readonly Mutation[] = [
  mutation(MACHINE, 'growth + ofTimers', 'growth', 'timers take no room', SHARD),
  mutation(MACHINE, ' + roomOfMessages(this.messages.staged)', '', 'messages take no room', SHARD),
  mutation(MACHINE, 'RECORD_BYTES + reply.length', '0', 'ids fill the memory', SHARD),
  mutation(MACHINE, 'OVERDRAWN && !reply.isRetryable', '-1', 'the ids of refused commands fill the memory', SHARD),
  mutation(TRIALS, 'reply.isRetryable = true;', '', 'a refusal uses up its id', SHARD),
  mutation(TRIALS, 'command.fullness = 0;', '', 'the next command is judged too', SHARD),
  mutation(TRIALS, ' && rules >= GROWTH_BY_EFFECT_FROM', '', 'an old log replays differently', SHARD),
  mutation(
    'machine/hosting/request-records',
    'isNumbered && command.fullness',
    'false',
    'senders fill the memory',
    SHARD,
  ),
  mutation('machine/kv/idempotency', 'if (!isQuery)', 'if (true)', 'a lookup changes the state', [
    'unit/machine/kv/id-lookup',
  ]),
  mutation(CALLS, 'waitingBytes >= CROWDED_BYTES', 'false', 'a flood is unbounded', NODE),
  mutation(CALLS, ' && refused.has(handler)', '', 'a flood starves the deletes', NODE),
  mutation(CALLS, ' && waiting.get(handler) !== 0', '', 'one refusal starves a handler', NODE),
  mutation('machine/hosting/command-gate', '% FORMS_MAX', '% 1', 'a flood starves a single function', NODE),
  mutation(CALLS, '!this.#ports.takesTrials(shard)', 'false', 'a trial precedes its rules', NODE),
  mutation('coordinator/calls/forgery', 'bytes[at] === KV_TRIAL', 'false', 'a caller evades the gate', NODE),
  mutation('coordinator/state-capacity', 'isPlain && !isTelling', 'false', "a shard's limit caps a plain state", LIMIT),
  mutation(
    'coordinator/memory-limit',
    'usedBytes / capacityBytes',
    'usedBytes / gauge.limitBytes',
    'a shard fills silently',
    LIMIT,
  ),
  mutation(
    'machine/store-backed/store-transaction',
    'this.#rules < KEYS_ONLY_FROM',
    'false',
    'keysOnly precedes its rules',
    ['unit/machine/store-backed/keys-only'],
  ),
];
