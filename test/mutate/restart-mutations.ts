/** Mutations of what bounds the log across brief runs and wide commands, and of early restarts with in-memory logs. */
import { type Mutation, m } from './mutation.ts';

const BOUNDED = ['sim/nodes/load/bounded-log'];
const MEMORY = ['sim/nodes/recovery/memory-restarts'];
const JOIN = 'coordinator/membership/join';

export const RESTART_MUTATIONS: readonly Mutation[] = [
  m(
    'coordinator/coordinator',
    'owing.has(shard)',
    'false',
    'restarts: brief runs never finish their snapshots',
    BOUNDED,
  ),
  m(
    'replica/snapshot/manager',
    'position - this.#begunAtPosition >= interval',
    'true',
    'restarts: every close writes the whole state',
    BOUNDED,
  ),
  m(
    'machine/store-backed/store-transaction',
    'this.#writtenBytes[0] += length;',
    '',
    'restarts: wide commands never lead to a snapshot',
    BOUNDED,
  ),
  m(
    'replica/snapshot/manager',
    'this.#begunAtPosition > position',
    'false',
    'restarts: a shard without new values at the start is starved',
    ['unit/replica/snapshot/manager'],
  ),
  m(JOIN, 'isForming === true', 'false', 'restarts: an early restart keeps an in-memory cluster from forming', MEMORY),
  m(JOIN, 'isForming === true', 'true', 'restarts: a node that has lost its votes passes for a new one', MEMORY),
];
