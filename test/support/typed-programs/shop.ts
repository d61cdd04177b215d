/** An application with kinds, as its callers use it. */
export const SHOP = `import { combineMachines, defineMachine, type MachineHandle, type ReturnedMessage, type Schema } from 'synod';
import { type ClientOf, openClient, type TypedClient } from 'synod/client';
import { openTestCluster, simulate } from 'synod/testing';
type Order = { status: 'open' | 'paid'; at: number };
declare const command: Schema<{ type: 'place'; sku: string } | { type: 'pay' }>;
export const article = defineMachine({ state: 'store', apply: { restock: (_, { units }: { units: number }) => units }, query: () => 0,
  onMessage: { reserve: (_, { units }: { units: number }, { sender, send }) => send(sender, { type: 'reserved', total: units * sender.length }) } });
export const order = defineMachine({ state: 'store', command, query: (state) => state.get<Order>('order'),
  apply: { pay: () => 'receipt', place(_, { sku }, { send }) {
    send<typeof shop>(\`article:\${sku}\`, { type: 'reserve', units: 1 });
    send<typeof shop>(\`article:\${sku}\`, { type: 'reserve', units: '1' }); // error: 'string' is not assignable to type 'number'
    send<typeof shop>('order:1', { type: 'reserve', units: 1 }); // error: '"reserve"' is not assignable
  } },
  onMessage: { reserved(state, { total }: { total: number }) { state.put('total', total); } },
  onReturn(state, { command }: ReturnedMessage<{ units: number }>) { state.put('missing', command.units); },
  indexes: { byStatus: { of: 'order', by: (order: Order) => [order.status, order.at] } } });
export const shop = combineMachines({ name: 'shop', version: 1, kinds: { 'order:': order, 'article:': article } });
declare const id: string;
const handle: MachineHandle<typeof shop> = await openTestCluster({ machine: shop });
const receipt: string = await handle.propose(\`order:\${id}\`, { type: 'pay' });
const units: number = await handle.read('article:1', null);
for await (const now of handle.subscribe('order:1', null)) now?.at.toFixed();
await handle.proposeMany([['order:1', { type: 'pay' }], ['article:1', { type: 'restock', units }]]);
const wrong: number = await handle.propose('order:1', { type: 'pay' }); // error: 'string' is not assignable
await handle.propose('article:1', { type: 'pay' }); // error: '"pay"' is not assignable to type '"restock"'
await handle.propose('article:1', { type: 'reserve', units }); // error: '"reserve"' is not assignable to type '"restock"'
await handle.propose('order:1', { type: 'place' }); // error: 'sku' is missing
await handle.propose('order:1', { type: 'pay', sku: '' }); // error: 'sku' does not exist
await handle.propose(id, { type: 'pay' }); // error: \`order:\${string}\`
await handle.proposeMany([['article:1', { type: 'pay' }]]); // error: restock
for await (const { key, value } of handle.index('byStatus').list(['open'], { from: 5 })) await handle.propose(key, { type: 'place', sku: value.status });
handle.index('byState'); // error: byStatus
handle.index('byStatus').list(['closed']); // error: '"closed"' is not assignable
handle.index('byStatus').count(['open'], { from: 'paid' }); // error: to type 'number'
handle.index('byStatus').count(['open', 1, 2]); // error: not assignable
(await handle.index('byStatus').list().toArray())[0].value.total; // error: 'total' does not exist
const tasks = await openTestCluster({ machine: defineMachine({ state: 'store', apply: {}, query() {},
  indexes: { byDue: { of: 'task', by: (task: { cents: bigint; dueAt?: number }) => [task.dueAt, task.cents] } } }) });
tasks.index('byDue').list([null], { from: 5n, offset: 20 });
tasks.index('byDue').list([undefined]); // error: not assignable
const optional = await openTestCluster({ machine: defineMachine({ state: 'store', apply: {}, query() {},
  indexes: { all: { of: 'v', by: (v: { at?: Date; cents?: bigint; size?: 'S' | 'M' }) => [v.at, v.cents, v.size] } } }) });
optional.index('all').count([], { from: -Infinity, to: new Date() });
optional.index('all').count([new Date()], { from: -Infinity, to: 5n });
optional.index('all').count([null, null], { from: '' });
optional.index('all').count([], { from: '' }); // error: not assignable
declare const day: import('synod').PlainTemporal;
const dated = await openTestCluster({ machine: defineMachine({ state: 'store', apply: {}, query() {},
  indexes: { all: { of: 'v', by: (v: { due: typeof day; text: string }) => [v.due, v.text] } } }) });
dated.index('all').count([], { from: '2027-03', to: day });
dated.index('all').count([day], { to: day });
dated.index('all').count([], { to: new Date() }); // error: not assignable
optional.index('all').count([null, null], { from: 0 }); // error: not assignable
const sortedBy = <P extends import('synod').IndexPart>(by: (value: unknown) => [P]) =>
  defineMachine({ state: 'store', apply: () => 1, query: () => 1, indexes: { all: { of: 'v', by } } });
const countOf = <P extends import('synod').IndexPart>(sorted: import('synod').MachineHandle<ReturnType<typeof sortedBy<P>>>, part: P) =>
  [sorted.index('all').count([part]), sorted.index('all').count([], { from: part })];
export const remote = openClient<typeof shop>({ url: '' });
const passed: ClientOf<typeof shop> = remote;
await passed.propose('article:1', { type: 'pay' }); // error: to type '"restock"'
const count: number = await openClient<typeof shop>({ url: '' }).index('byStatus').count([], { to: 'paid' });
await openClient({ url: '', machine: shop }).propose('order:1', { type: 'pay' });
await openClient({ url: '', machine: shop }).propose('article:1', { type: 'pay' }); // error: to type '"restock"'
await simulate(shop, { call: ({ integer }) => [\`order:\${integer(1, 3)}\`, { type: 'pay' }], settled: (states) => states('order:').get('order:1')?.get('order') });
await simulate(shop, { call: () => ['article:1', { type: 'pay' }] }); // error: restock
export const both: [string, number] = await handle.proposeAtomic([[\`order:\${id}\`, { type: 'pay' }], ['article:1', { type: 'restock', units }]], { id });
export const seen: [number, Order | undefined] = await openClient<typeof shop>({ url: '' }).readAtomic([['article:1', null], ['order:1', null]]);
export const many: number[] = await handle.proposeAtomic([1, 2].map((n) => [\`article:\${n}\`, { type: 'restock', units }]));
export const mixed: [string, ...number[]] = await handle.proposeAtomic([['order:1', { type: 'pay' }], ...[1].map((n) => [\`article:\${n}\`, { type: 'restock', units }] as const)]);
await handle.proposeAtomic([]);
declare const built: import('synod').CallTo<typeof shop>[];
export const some = await handle.proposeAtomic(built);
const [swapped]: [number] = await handle.proposeAtomic([['order:1', { type: 'pay' }]]); // error: 'string' is not assignable
await handle.proposeAtomic([['order:1', { type: 'pay' }], ['article:1', { type: 'pay' }]]); // error: to type '"restock"'
await handle.proposeAtomic([['article:1', { type: 'reserve', units }]]); // error: to type '"restock"'
await handle.proposeAtomic([['order:1', { type: 'pay', sku: '' }]]); // error: 'sku' does not exist
await handle.proposeAtomic(['order:1', { type: 'pay' }]); // error: not assignable
await handle.readAtomic([[id, null]]); // error: \`order:\${string}\`
await simulate(shop, { call: () => [['order:1', { type: 'pay' }], ['article:1', { type: 'restock', units }]], invariant: (_, __, states) => states().size });
export const cluster = await openTestCluster({ machine: shop });
export const { propose, proposeAtomic } = cluster;
export const byStatus = cluster.index('byStatus');
export const page = byStatus.list(['open']);

export const table = defineMachine({ state: 'store', apply: { add: (_, { n }: { n: number }) => n }, query: () => 0 });
export const named = defineMachine<number, null, string>({ state: 'store', apply: () => '', query: () => '' });
export const client: TypedClient<number, null, string> = openClient({ url: '', machine: named });
export const inferred = openClient({ url: '', machine: named });
export const looseClient: TypedClient<any, any, any> = client;
export const wideClient: TypedClient<unknown, unknown, unknown> = client;
export const wide: MachineHandle<import('synod').Machine<unknown, unknown, unknown>> = await openTestCluster({ machine: named });
export const lone = await openTestCluster({ machine: table });
const bank = await openTestCluster({ machine: combineMachines({ name: 'bank', version: 1, kinds: { '': table, 'card:': named } }) });
export const replies: [number, string] = [await bank.propose(id, { type: 'add', n: 1 }), await bank.propose('card:1', 1)];
export const pair: [number, string] = await bank.proposeAtomic([[id, { type: 'add', n: 1 }], ['card:1', 1]]);
export const fromMap: string[] = await inferred.proposeAtomic(new Map([[id, 1]]));
export const unnamed: [number] = await lone.readAtomic([[id, id as unknown]]);
const tagged = await openTestCluster({ machine: defineMachine({ state: 'store', transactions: true, apply: { tag: (_, c: { mode: 'a' | 'b'; tags: string[] }) => c.mode }, query: (_, name: 'x' | 'y') => name }) });
await tagged.proposeAtomic([[id, { type: 'tag', mode: 'a', tags: [id] }]]);
await tagged.proposeAtomic([id].map((key) => [key, { type: 'tag', mode: 'a', tags: [id] }]));
await tagged.readAtomic([id].map((key) => [key, 'x']));
export const loose: MachineHandle<import('synod').Machine<any, any, any>> = await openTestCluster({ machine: named });
await bank.propose('card:1', { type: 'add', n: 1 }); // error: parameter of type 'number'
`;
