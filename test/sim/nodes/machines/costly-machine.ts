/**
 * A machine that lists the ids of the commands, timers and messages of each key, each of which costs the time that it
 * names (costs.ts). The query of this module's URL selects its kind and version.
 */
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import type { StoreState } from '../../../../src/machine/definition/store-state.ts';
import { everyStep } from '../../../support/every-step.ts';
import { work } from '../harness/work.ts';

export interface Job {
  /** A job without an id leaves no trace. */
  id?: number;
  ms: number;
  /** Each of these runs in a timer after `afterMs`, or in a message to the key `to`. */
  later?: Job[];
  afterMs?: number;
  to?: string;
  padding?: string;
}

/** A migration appends this to every list. */
export const MIGRATED = -1;

const query = new URL(import.meta.url).searchParams;
const identity = { name: 'costly', version: Number(query.get('version')) };

function run(ids: number[] = [], { id, ms }: Job): number[] {
  work.run(ms);
  return id === undefined ? ids : [...ids, id];
}

const storeBacked = () =>
  defineMachine<Job, Job, number[] | undefined>({
    ...{ ...identity, state: 'store' },
    apply(state, job, context) {
      if (job.id === undefined) work.run(job.ms);
      else state.put('ids', run(state.get('ids'), job));
      for (const later of job.later ?? [])
        if (job.to === undefined) context.setTimer(`${later.id}`, job.afterMs ?? 1, later);
        else context.send(job.to, later);
      return undefined;
    },
    onTimer: (state, timer) => state.put('ids', run(state.get('ids'), timer.value as Job)),
    query: (state, job) => run(state.get('ids'), job),
    migrations: everyStep(identity, (state: StoreState) =>
      state.put('ids', [...(state.get<number[]>('ids') ?? []), MIGRATED]),
    ),
  });

const plain = () =>
  defineMachine<Job, Job, number[] | undefined, Map<string, number[]>>({
    ...{ ...identity, init: () => new Map() },
    apply: (lists, job, { key }) => void lists.set(key, run(lists.get(key), job)),
    query: (lists, job, { key }) => run(lists.get(key), job),
    migrations: everyStep(
      identity,
      (lists: Map<string, number[]>) => new Map([...lists].map(([key, ids]) => [key, [...ids, MIGRATED]])),
    ),
    exportByKey: (lists) => lists.entries(),
    importByKey: (lists, key, ids) => void lists.set(key, ids as number[]),
  });

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default query.get('kind') === 'plain' ? plain() : storeBacked();
