/** An application with partitions. Callers write whole keys, and handlers local ones. */
export const PARTITIONS = `import { type CallTo, type Combined, combineMachines, defineMachine, type MachineHandle } from 'synod';
import { openClient } from 'synod/client';
import { openTestCluster, simulate } from 'synod/testing';
import { exactly } from './exactly.mjs';
declare const tenant: string;
export const seat = defineMachine({ state: 'store', query: () => true,
  apply: { book: (state, { row }: { row: number }) => (state.put('seat', { row }), row) },
  indexes: { byRow: { of: 'seat', by: ({ row }: { row: number }) => [row] } } });
export const desk = defineMachine({ state: 'store',
  query: (_state, _query: null, { index, partition }): string[] => index<typeof hall>('byRow').list([1]).map(({ key }) => key + partition),
  apply: { sell(_state, _command: {}, { call, send, partition }): string {
    exactly<string | undefined>()(partition);
    exactly<number>()(call<typeof hall>('seat:1', { type: 'book', row: 1 }));
    send<typeof hall>('seat:1', { type: 'book', row: 1 });
    send<typeof hall>('seat:1', { type: 'book', row: 1 }, { partition: tenant });
    send<typeof hall>('{b}seat:1', { type: 'book', row: 1 }); // error: not assignable
    call<typeof hall>('{b}seat:1', { type: 'book', row: 1 }); // error: {b}seat:1
    send<typeof hall>('seat:1', { type: 'sell' }, { partition: 'b' }); // error: not assignable
    return '';
  } } });
const kinds = { 'seat:': seat, 'desk:': desk };
export const hall = combineMachines({ name: 'hall', version: 1, transactions: 'partitioned', kinds });
const db = await openTestCluster({ machine: hall });
const client = openClient({ url: '', machine: hall });
exactly<number>()(await db.propose(\`{\${tenant}}seat:\${tenant}\`, { type: 'book', row: 1 }));
exactly<[number, string]>()(await client.proposeAtomic([['{a}seat:1', { type: 'book', row: 1 }], ['{a}desk:1', { type: 'sell' }]]));
for await (const { key, value } of db.index('byRow').list([tenant], { from: 1 })) await db.propose(key, { type: 'book', row: value.row });
export const calls: CallTo<typeof hall>[] = [['{a}seat:1', { type: 'book', row: 1 }]];
export const sell = (handle: MachineHandle<typeof hall>) => handle.propose('{a}desk:1', { type: 'sell' });
await simulate(hall, { call: () => calls[0] });
await db.propose('seat:1', { type: 'book', row: 1 }); // error: seat:1
await client.propose('{a}desk:1', { type: 'book', row: 1 }); // error: book
await db.index('byRow').count([1]); // error: not assignable
export function generic<Has extends boolean>(transactions: Has): Combined<{ 'seat:': typeof seat }> {
  return combineMachines<{ 'seat:': typeof seat }, Has>({ name: 'hall', version: 1, transactions, kinds: { 'seat:': seat } as never });
}
`;
