/** A machine for the tests of partitions. Its command is a list of steps, and its query says what to read. */
import { combineMachines } from '../../src/machine/combine-machines.ts';
import { defineMachine } from '../../src/machine/define-machine.ts';
import { refusal } from '../../src/machine/definition/refusal.ts';
import type { UntypedMachine } from './machine-modules.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: the tests also pass values of the wrong types
type Any = any;

/** Counts the queries of this thread. */
export const runs = { queries: 0 };

const seen = ({ partition, key, sender = null }: Any): unknown[] => [partition, key, sender];

function apply(state: Any, { add, put, call, send, timer, refuses }: Any, context: Any): unknown {
  if (refuses === true) throw refusal('REFUSED');
  if (put !== undefined) state.put('n', put);
  if (add !== undefined) state.put('n', (state.get('n') ?? 0) + add);
  if (context.sender !== undefined) state.put('received', seen(context));
  if (timer !== undefined) context.setTimer('bell', timer);
  if (send !== undefined) context.send(...send);
  return call === undefined ? (state.get('n') ?? null) : context.call(...call);
}

function query(state: Any, asked: Any, { read, index }: Any): unknown {
  runs.queries += 1;
  if (asked?.list !== undefined) return index('byN').list(...asked.list);
  if (asked?.count !== undefined) return index('byN').count(...asked.count);
  if (asked?.sum !== undefined) return asked.sum.reduce((sum: number, key: string) => sum + (read(key, 'n') ?? 0), 0);
  return state.get(asked) ?? null;
}

export function tenantMachine(transactions: boolean | 'partitioned' = 'partitioned', version = 1): UntypedMachine {
  const migrate = (state: Any, context: Any): void => state.put('migrated', seen(context));
  const item = defineMachine({
    ...{ state: 'store', apply, query, ...(version > 1 && { migrations: { 2: migrate } }) },
    onTimer: (state, _timer, context) => state.put('rang', seen(context)),
    onReturn: (state, { to }) => state.put('returned', to),
    indexes: { byN: { of: 'n', by: (n: number, { key }) => [n, key] } },
  });
  return combineMachines({ name: 'tenants', version, transactions, kinds: { '': item } }) as never;
}

const options = new URL(import.meta.url).searchParams;

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default tenantMachine(options.has('oneShard') || 'partitioned', Number(options.get('version') ?? 1));
