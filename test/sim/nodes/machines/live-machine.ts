/**
 * Orders with two indexes, and pages whose queries are lists of steps. In the module's URL, `version=2` changes every value
 * in a migration and gives the entries of `byUser` another first part.
 * With `partitioned`, the machine has partitions.
 */
import type { MachineOptions } from '../../../../src/api/state-machine.ts';
import { combineMachines } from '../../../../src/machine/combine-machines.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import type { StoreState } from '../../../../src/machine/definition/store-state.ts';
import type { Indexes } from '../../../../src/machine/indexes/indexes.ts';
import type { StoreMachine } from '../../../../src/machine/store-backed/store-machine.ts';
import { work } from '../harness/work.ts';
import { FRESH, probe } from '../queries/live-probe.ts';

export interface Line {
  user: string;
  n: number;
  text?: number;
  isHidden?: boolean;
}

/** Sets the value `name`, or deletes it. With `count`, it first sets that many lines to `bulk`. */
export interface Write {
  name: string;
  value?: Line | number | undefined;
  ttlMs?: number;
  count?: number;
  bulk?: Line;
}

export type Step =
  | { index: 'byUser' | 'byN'; parts: (string | number)[]; options: object; isCount?: boolean; joins?: boolean }
  | { note: string }
  | { workMs: number }
  | { padding: number };

const parameters = new URL(import.meta.url).searchParams;
const version = Number(parameters.get('version'));
const head = version === 2 ? ['new'] : [];

function raise(state: StoreState): void {
  for (const { key, value } of state.list<Line>('line/')) state.put(key, { ...value, n: value.n + 1 });
}

const order = defineMachine({
  state: 'store',
  apply(state, { name, value, ttlMs, count = 0, bulk }: Write) {
    for (let i = 0; i < count; i++) state.put(`line/${i}-bulk`, bulk);
    if (value === undefined) state.delete(name);
    else state.put(name, value, { ttlMs });
  },
  query: (state) => state.get('note') ?? null,
  migrations: version === 2 ? { 2: raise } : {},
  indexes: {
    byUser: { of: 'line/*', by: ({ user, n }: Line) => [...head, user, n] },
    byN: { of: 'line/*', by: ({ n, isHidden }: Line) => (isHidden ? undefined : [n]) },
  },
});

const page = defineMachine({
  state: 'store',
  apply: {},
  query(_state, steps: Step[], { key, index, read }) {
    if (key === FRESH) probe.runsBeforeFresh = probe.runs;
    else probe.runs += 1;
    return steps.map((step): unknown => {
      if ('note' in step) return read(step.note, null);
      if ('workMs' in step) return work.run(step.workMs) ?? null;
      if ('padding' in step) return ' '.repeat(step.padding);
      const parts = step.index === 'byUser' ? [...head, ...step.parts] : step.parts;
      if (step.isCount) return index(step.index).count(parts, step.options);
      const entries = index(step.index).list(parts, step.options);
      return entries.map(({ key, name, value }) => [key, name, value, step.joins ? read(key, null) : null]);
    });
  },
});

const transactions = parameters.has('partitioned') ? 'partitioned' : true;
const shop = combineMachines({ name: 'shop', version, transactions, kinds: { 'order:': order, 'page:': page } });

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default {
  ...shop,
  createMachine(options: MachineOptions) {
    const machine = shop.createMachine(options) as StoreMachine;
    const attach = machine.attachStore.bind(machine);
    machine.attachStore = (kv) => {
      attach(kv);
      probe.indexes[options.replicaIndex][options.groupId] = machine.indexes as Indexes;
    };
    return machine;
  },
};
