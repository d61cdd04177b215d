/** Documents in the store, and a ledger as a partitioned machine with two indexes. */
import type { Node } from '../../../src/index.ts';
import type { Build } from '../calls/setup.ts';
import { batchFrom, documentOf, idOf, type Records, TENANTS, type Transfer, tenantOf, transferOf } from './records.ts';

export interface SynodRecords extends Records {
  /** Lists up to this many records, in the order of their keys or of an index, and returns their number. */
  list(limit: number): Promise<number>;
  /** Makes the calls that need the most cold records, one after another. */
  callWidely(numbers: number[]): Promise<void>;
}

/** Returns the `machine` option. `dist` is the URL of the folder of the Synod build that will run it. */
export function ledgerFor(dist: URL): string {
  const source = `import { combineMachines, defineMachine } from ${JSON.stringify(new URL('src/index.js', dist))};
    const account = defineMachine({
      state: 'store', apply: {}, query: {},
      onMessage: { add: (state, { amount }) => state.put('balance', (state.get('balance') ?? 0) + amount) },
    });
    const transfer = defineMachine({
      state: 'store', apply: {},
      query: { get: (state) => state.get('row') },
      onMessage: { exists: (state) => state.get('row') !== undefined, save: (state, { row }) => state.put('row', row) },
      indexes: {
        debits: { of: 'row', by: (row) => [row.debit, row.amount] },
        credits: { of: 'row', by: (row) => [row.credit, row.amount] },
      },
    });
    const book = defineMachine({
      state: 'store',
      apply: {
        post(_state, { rows }, { call }) {
          for (const row of rows) {
            if (call('transfer:' + row.id, { type: 'exists' })) continue;
            call('transfer:' + row.id, { type: 'save', row });
            call('account:' + row.debit, { type: 'add', amount: -row.amount });
            call('account:' + row.credit, { type: 'add', amount: row.amount });
          }
        },
        audit: (_state, { ids }, { call }) => ids.filter((id) => call('transfer:' + id, { type: 'exists' })).length,
      },
      query: {
        list: (_state, { limit }, { index }) => index('debits').list([], { limit }).length,
        count: (_state, _query, { index }) => index('credits').count([]),
      },
    });
    export default combineMachines({
      name: 'ledger', version: 1, transactions: 'partitioned', kinds: { book, 'account:': account, 'transfer:': transfer },
    });`;
  return `data:text/javascript,${encodeURIComponent(source)}`;
}

export function documentsAt(node: Node, build: Build): SynodRecords {
  const store = build.kv(node);
  const put = (numbers: number[]) => store.putMany(numbers.map((number) => [idOf(number), documentOf(number)]));
  return {
    append: (first) => put(batchFrom(first)),
    has: async (number) => (await store.get(idOf(number)))?.value === documentOf(number),
    count: () => store.count(''),
    list: async (limit) => (await Array.fromAsync(store.list('', { limit }))).length,
    async callWidely(numbers) {
      await put(numbers);
      await this.list(numbers.length);
    },
  };
}

export function ledgerAt(node: Node): SynodRecords {
  const propose = (tenant: number, command: object) => node.propose(`{${tenant}}book`, command as never);
  const read = <Result>(key: string, query: object) => node.read(key, query as never) as Promise<Result>;
  return {
    append: (first) => propose(tenantOf(first), { type: 'post', rows: batchFrom(first).map(transferOf) }),
    async has(number) {
      const row = await read<Transfer | undefined>(`{${tenantOf(number)}}transfer:${idOf(number)}`, { type: 'get' });
      return row?.amount === number + 1;
    },
    async count() {
      const counts = Array.from({ length: TENANTS }, (_, tenant) => read<number>(`{${tenant}}book`, { type: 'count' }));
      return (await Promise.all(counts)).reduce((sum, count) => sum + count);
    },
    list: (limit) => read('{0}book', { type: 'list', limit }),
    async callWidely(numbers) {
      const ids = numbers.map(idOf);
      await propose(0, { type: 'audit', ids });
      await this.list(ids.length);
    },
  };
}
