/** Helpers for tests of the core: a three-member state, messages by field name, and the outbox as readable records. */
import { Configuration } from '../../src/paxos/configuration.ts';
import * as M from '../../src/paxos/message.ts';
import * as O from '../../src/paxos/outbox.ts';
import type { LeaseTerms } from '../../src/paxos/replica-state.ts';
import { ReplicaState, type Timing } from '../../src/paxos/replica-state.ts';
import type { ReplicaView } from '../../src/paxos/replica-view.ts';

export const TIMING: Timing = {
  heartbeatTicks: 5,
  electionTimeoutTicks: 40,
  electionJitterTicks: 30,
  retryTicks: 10,
  windowSlotsMax: 64,
  quiesceTicks: 0,
};

/** Leases of 100 ms, on clocks that drift by at most 1 %. */
export const LEASE: LeaseTerms = { leaseMs: 100, driftPpm: 10_000, countsSuspend: true };

/** `isSame` stands in for the driver's comparison of the staged value. */
export function makeState(self = 0, members = 3, isSame = (): boolean => true, timing = TIMING): ReplicaState {
  const nodeIds = Array.from({ length: members }, (_, i) => i + 1);
  return new ReplicaState(new Configuration(1, nodeIds, self), timing, isSame);
}

/** Returns a replica's writable state, for a test that sets up a situation without the steps that lead to it. */
export const stateOf = (replica: { readonly state: ReplicaView }): ReplicaState => replica.state as ReplicaState;

export interface Fields {
  from?: number;
  ballot?: number;
  slot?: number;
  commit?: number;
  aux?: number;
  aux2?: number;
  length?: number;
  crc?: number;
}

export function message(kind: number, fields: Fields): Float64Array {
  const words = new Float64Array(M.MESSAGE_FIELDS);
  words[M.M_KIND] = kind;
  words[M.M_FROM] = fields.from ?? 1;
  words[M.M_EPOCH] = 1;
  words[M.M_BALLOT] = fields.ballot ?? 0;
  words[M.M_SLOT] = fields.slot ?? 0;
  words[M.M_COMMIT] = fields.commit ?? 0;
  words[M.M_AUX] = fields.aux ?? 0;
  words[M.M_AUX2] = fields.aux2 ?? 0;
  words[M.M_VALUE_LENGTH] = fields.length ?? 0;
  words[M.M_VALUE_CRC] = fields.crc ?? 0;
  return words;
}

/** Converts a SEND action into the message that member `to` receives. */
export function toMessage(action: Float64Array, to: number): Float64Array {
  const words = action.slice(0, M.MESSAGE_FIELDS);
  words[M.M_TO] = to;
  return words;
}

export interface Action {
  op: string;
  kind: string;
  to: number;
  ballot: number;
  slot: number;
  commit: number;
  aux: number;
  aux2: number;
  length: number;
  sequence: number;
  flags: number;
}

const OPS = [
  '',
  'PERSIST_VOTE',
  'PERSIST_PROMISE',
  'PERSIST_LEARNED',
  'SEND',
  'COMMIT',
  'ROLE',
  'PERSIST_MARK',
  'PERSIST_EPOCH',
];

/** Takes everything out of the outbox. */
export function drain(outbox: O.Outbox): Action[] {
  const actions: Action[] = [];
  const words = outbox.words;
  for (let index = 0; index < outbox.count; index++) {
    const at = outbox.at(index);
    const op = OPS[words[at + O.A_OP]] as string;
    actions.push({
      op,
      kind: op === 'SEND' ? M.kindName(words[at + M.M_KIND]) : '',
      to: words[at + M.M_TO],
      ballot: words[at + M.M_BALLOT],
      slot: words[at + M.M_SLOT],
      commit: words[at + M.M_COMMIT],
      aux: words[at + M.M_AUX],
      aux2: words[at + M.M_AUX2],
      length: words[at + M.M_VALUE_LENGTH],
      sequence: words[at + M.M_SEQUENCE],
      flags: words[at + O.A_FLAGS],
    });
  }
  outbox.clear();
  return actions;
}

/** The kinds of the messages among the actions. */
export const sent = (actions: Action[]): string[] => actions.filter(({ op }) => op === 'SEND').map(({ kind }) => kind);
