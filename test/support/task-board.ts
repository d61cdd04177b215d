/** Tasks with an owner each, and a kind whose queries join them. */

import { combineMachines } from '../../src/machine/combine-machines.ts';
import { defineMachine } from '../../src/machine/define-machine.ts';
import { refusal } from '../../src/machine/definition/refusal.ts';

export interface Task {
  status: string;
  due: number;
  owner: string;
}

const user = defineMachine({
  state: 'store',
  apply: { name: (state, { name, ttlMs }: { name: string; ttlMs?: number }) => state.put('name', name, { ttlMs }) },
  onMessage: {
    assign(state) {
      if (state.get('name') === undefined) throw refusal('NO_USER', 'No such user.');
    },
  },
  query: (state, _query: null) => state.get<string>('name') ?? null,
});

const task = defineMachine({
  state: 'store',
  apply: {
    save(state, { task, ttlMs }: { task: Task; ttlMs?: number }, { call }) {
      state.put('task', task, { ttlMs });
      call<typeof user>(task.owner, { type: 'assign' });
    },
  },
  query: (state, _query: null) => state.get<Task>('task'),
  indexes: { byDue: { of: 'task', by: ({ status, due }: Task) => [status, due] } },
});

/** Counts the queries of the kind `site`, if the machine runs on the test's thread. */
export const runs = { count: 0 };

const site = defineMachine({
  state: 'store',
  apply: {},
  query: {
    owner(_state, { of }: { of: string }, { read }) {
      runs.count += 1;
      const found = read<typeof task>(of, null);
      return found === undefined ? null : read<typeof user>(found.owner, null);
    },
    names: (_state, { keys }: { keys: string[] }, { read }) =>
      keys.flatMap((key) => read<typeof user>(key, null) ?? []),
    page(_state, { offset = 0 }: { offset?: number }, { index, read }) {
      const byDue = index<typeof task>('byDue');
      const rows = byDue.list(['open'], { offset, limit: 2 });
      return {
        total: byDue.count(['open']),
        rows: rows.map(({ key, value }) => `${key} ${read<typeof user>(value.owner, null)}`),
      };
    },
    sizes: (_state, { limits }: { limits: number[] }, { index }) =>
      limits.map((limit) => index('byDue').list([], { limit }).length),
    /** Makes each call of an index, and returns its result or its error's message. */
    attempt: (_state, { calls }: { calls: [string, 'list' | 'count', unknown?, unknown?][] }, { index }) =>
      calls.map(([name, method, ...given]): unknown => {
        try {
          return index(name)[method](...(given as []));
        } catch (error) {
          return (error as Error).message;
        }
      }),
  },
});

export const boardAt = (version: number) =>
  combineMachines({ name: 'board', version, transactions: true, kinds: { 'task:': task, 'user:': user, site } });

export const board = boardAt(1);

export const saving = (due: number, owner = 'user:1', status = 'open') =>
  ({ type: 'save', task: { status, due, owner } }) as const;
