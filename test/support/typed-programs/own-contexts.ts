/** Unit tests that make their own contexts and handles. */
export const OWN_CONTEXTS = `import { type ApplyContext, type CommandContext, defineMachine, type MachineDefinition, type QueryContext, type StoreContext, type StoreMachineDefinition, type StoreQueryContext, type StoreState, type StoreView } from 'synod';
declare const state: StoreState;
const sent: [string, number][] = [];
const asked: QueryContext = { version: 0, options: undefined, logTimeMs: 0, key: 'ann' };
const plain: ApplyContext = { ...asked, random: () => 0, setTimer() {}, cancelTimer() {} };
const context: StoreContext<number> = { ...plain, sender: undefined, enqueue: () => '', send: (key: string, amount: number) => void sent.push([key, amount]) };
type Send<Command> = StoreContext<Command>['send'];
export const annotated: Send<number> = (key: string, amount: number) => void sent.push([key, amount]);
export class Recorder implements Pick<StoreContext<number>, 'send'> { send(key: string, amount: number) { sent.push([key, amount]); } }
export interface Own extends StoreContext<number> { send(key: string, amount: number): void }
export const given: [string, number] = ['ann', 1] as Parameters<Send<number>>;
export const passed: (key: string, amount: number) => void = context.send;
export const wide: StoreContext<unknown> = context;
export const forward = <Command,>({ send }: StoreContext<Command>, command: Command) => send('ann', command);
context.send.bind(context, 'ann')(1);
context.send(...sent[0]);
context.send('ann', '1'); // error: 'string' is not assignable

const [whole, reading] = [context as CommandContext<number>, asked as StoreQueryContext];
const definition: StoreMachineDefinition<number, null, void> = { state: 'store', apply: (_, n, { send }) => send('bob', n), query() {}, onTimer() {} };
definition.apply(state, 1, whole);
definition.query(state, null, reading);
definition.onTimer?.(state, { name: '', value: 0 }, whole);
const checked = { state: 'store', apply: (_, n, { key }) => n + key.length, query: (_, __, { key }) => key.length } satisfies StoreMachineDefinition<number, null, number>;
checked.apply(state, 1, whole);
checked.query(state, null, reading);
export const machines = [defineMachine(definition), defineMachine(checked)] as const;
machines[0].definition.apply(state, 1, whole);
machines[1].definition.query(state, null, reading);
export const wrap = <C, Q, R>(given: StoreMachineDefinition<C, Q, R>) => defineMachine(given);
export const wrapPlain = <C, Q, R, S>(given: MachineDefinition<C, Q, R, S>) => defineMachine(given);
const add = (_: StoreState, { n }: { n: number }, { send }: StoreContext) => send('bob', n);
const look = (_: StoreView, __: null, { key }: QueryContext) => key;
export const table = defineMachine({ state: 'store', apply: { add }, query: look, onTimer(_, __, ___: StoreContext) {}, onReturn(_, __, ___: ApplyContext) {} });

import type { MachineHandle } from 'synod';
const untyped = defineMachine({ init: () => 0, apply: { add: (_, command) => 1, name: () => '' }, query: () => 1 });
declare const handle: MachineHandle<typeof untyped>;
export const replies = [handle.propose('ann', sent as unknown), handle.propose('ann', { type: asked.key }), handle.propose('ann', { type: 'other' })];
export const pass = <Command,>(command: Command) => handle.propose('ann', command);
export const passType = <Type extends 'add'>(type: Type) => handle.propose('ann', { type, n: 1 });
export const fake: Pick<typeof handle, 'propose'> = { propose: async (_, command) => command.amount };
export const same: typeof untyped = untyped as Machine<any, unknown, RepliesByType<{ add: number; name: string }>, number, number>;

import type { Combination, Declared, Machine, MessageHandlers, MessageTo, RepliesByType } from 'synod';
const onMessage: MessageHandlers = { ping: (_, __, { sender }) => ({ type: 'pong', sender }) };
onMessage.ping(state, {}, { ...whole, sender: 'bob' });
export const receiver = defineMachine({ state: 'store', apply: { add }, query: look, onMessage });
export const tell = <M,>({ send }: StoreContext, ...message: MessageTo<M>) => send<M>(...message);
export const toKinds: MessageTo<unknown, { 'a:': typeof table }> = ['a:1', { type: 'add', n: 1 }];
context.send<typeof table>('ann', { type: 'add', n: 1 });
context.send<typeof table>('ann', 1); // error: 'number' is not assignable
export const named: Machine<{ type: 'add'; n: number }, null, RepliesByType<{ add: void }>, StoreView, string, Declared<never, {}>> = table;
export const combination: Combination<{ 'a:': typeof table }> = { name: 'a', version: 1, transactions: true, kinds: { 'a:': table } };
`;
