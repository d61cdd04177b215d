/** An application whose handlers use `call`, `read` and `index`. */

/** A machine with more handlers than the 100 that get an overload of their own. */
const handlers = (count: number): string =>
  Array.from({ length: count }, (_, n) => `h${n}: () => ${n} as const`).join(', ');

export const CALLS = `import { type Combined, combineMachines, type CommandContext, defineMachine, type IndexEntry, type Schema, type StoreMachineDefinition, type StoreQueryContext, type StoreState, type StoreView } from 'synod';
import { openTestCluster } from 'synod/testing';
import { exactly } from './exactly.mjs';
interface User { email: string; name: string }
interface Article { title: string; tag: string; at: number; author: \`user:\${string}\` }
declare const refusal: (code: string) => Error;
declare const id: string;
const claimOf = (email: string) => \`claim:\${email}\` as const;
export const claim = defineMachine({ state: 'store', apply: {}, query: (state) => state.get<string>('owner'),
  onMessage: {
    take(state, _command, { sender }) { if (state.get('owner') !== undefined) throw refusal('TAKEN'); state.put('owner', sender); },
    release: (state) => state.delete('owner'),
    owner: (state) => state.get<string>('owner'),
    extend: (_, { days }: { days: number }) => ({ type: 'lease', days }),
  } });
export const user = defineMachine({ state: 'store',
  apply: {
    setEmail(state, { email }, { call }) {
      const user = state.get<User>('user');
      if (user !== undefined) call<typeof claim>(claimOf(user.email), { type: 'release' });
      call<typeof claim>(claimOf(email), { type: 'take' });
      state.put('user', { ...user, email });
    },
    ownerOf: (_, { email }: { email: string }, { call }) => call<typeof claim>(claimOf(email), { type: 'owner' }),
    // Of two kinds that call each other, one declares its return type.
    publish: (_, { slug }: { slug: string }, { call }) => call<typeof article>(\`article:\${slug}\`, { type: 'create', title: slug }),
    // So does a handler that calls its own kind.
    follow: (_, { other }: { other: string }, { call }): number => call<typeof user>(other, { type: 'followed' }),
    // A call that does not decide the result needs none.
    greet(_, { other }: { other: string }, { call }) { const count = call<typeof app>(\`user:\${other}\`, { type: 'followed' }); if (count > 9) throw refusal('BUSY'); return true; },
  },
  onMessage: { followed: () => 1, name: () => 'ann' },
  onTimer(_, __, { call }) { exactly<string | undefined>()(call<typeof app>('claim:a', { type: 'owner' })); },
  onReturn(_, __, { call }) { exactly<number>()(call<typeof app>('user:a', { type: 'followed' })); },
  query: { name: () => 'ann', age: () => 5, friend: (_, __: {}, { read }): string => read<typeof user>(id, { type: 'name' }) } });
export const article = defineMachine({ state: 'store',
  apply: { sign: (_, { by }: { by: string }, { call }): string => call<typeof user>(by, { type: 'name' }) },
  onMessage: { create: (_, { title }: { title: string }) => ({ title }), relay: (_, __: {}, { call, sender }) => call<typeof claim>(sender, { type: 'owner' }) },
  query: { summary: (state) => ({ title: state.get<Article>('article')?.title }), likes: (_, { since }: { since: number }) => since },
  indexes: { byTag: { of: 'article', by: ({ tag, at }: Article) => [tag, at] }, drafts: { of: 'draft', by: (length: number) => [length] }, all: { of: 'article' } } });
declare const command: Schema<{ type: 'add'; n: number } | { type: 'clear' }, { type: 'add'; n?: number } | { type: 'clear' }>;
export const counter = defineMachine({ state: 'store', command, query: (_, name: string, { read }) => read<typeof claim>(name, null),
  apply: { add: (_, { n }) => n, clear: (_, __, { call }) => call<typeof claim>(id, { type: 'owner' }) }, onMessage: { peek: () => [1] } });
export const total = defineMachine({ state: 'store', apply: (_, n: number, { call }) => call<typeof counter>(id, { type: 'add', n }),
  onTimer: (_, __, { call }) => call(id, 1), onReturn: (_, __, { call }) => call(id, 1), query: (_, __: null, { index }) => index('all').count() });
export const site = defineMachine({ state: 'store', apply: {}, query: {
  page: (_state, { tag, offset }, { index, read }) => ({
    total: index('byTag').count([tag]),
    rows: index('byTag').list([tag], { offset, limit: 20 }).map(({ key }) => read<typeof article>(key, { type: 'summary' })),
  }),
  titles: (_, __: {}, { index }) => index<typeof article>('byTag').list().map(({ value }) => value.title),
} });
const kinds = { 'claim:': claim, 'user:': user, 'article:': article, 'counter:': counter, 'total:': total, site };
export const app = combineMachines({ name: 'app', version: 1, transactions: true, kinds });
const db = await openTestCluster({ machine: app });
exactly<{ total: number; rows: { title: string | undefined }[] }>()(await db.read('site', { type: 'page', tag: 'a', offset: 0 }));
exactly<string[]>()(await db.read('site', { type: 'titles' }));
exactly<string | undefined>()(await db.propose('user:1', { type: 'ownerOf', email: id }));
exactly<{ title: string }>()(await db.propose('user:1', { type: 'publish', slug: id }));
exactly<number>()(await db.propose('total:1', 1));

declare const context: CommandContext;
declare const view: StoreQueryContext;
declare const untyped: any;
export const { call } = context;
export const { read, index } = view;
call<typeof claim>(id, { type: 'take', anything: 1 });
exactly<void>()(call<typeof claim>(id, { type: 'release' }));
exactly<{ type: 'lease'; days: number }>()(call<typeof claim>(id, { type: 'extend', days: 1 }));
exactly<{ type: 'lease'; days: number }>()(call<typeof claim>(untyped, { type: 'extend', days: untyped }));
exactly<number>()(context.call<typeof app>(\`counter:\${id}\`, { type: 'add' }));
exactly<number[]>()(call<typeof app>('counter:1', { type: 'peek' }));
exactly<number>()(call<typeof app>('total:1', 1));
exactly<string>()(call<Combined<{ 'user:': typeof user }>>('user:1', { type: 'name' }));
exactly<number | number[] | string | undefined>()(call<typeof counter>(id, untyped));
exactly<number | number[] | string | undefined>()(call<typeof counter>(id, untyped as { type: 'add' } | { type: 'peek' }));
exactly<any>()(call(id, { type: 'anything' }));
exactly<any>()(call(untyped, untyped));
call(1, {}); // error: 'number' is not assignable to parameter of type 'string'
call<typeof claim>(id, { type: 'took' }); // error: '"took"' is not assignable to type
call<typeof claim>(id, { type: 'extend', days: '1' }); // error: 'string' is not assignable to type 'number'
call<typeof claim>(id, { type: 'extend' }); // error: 'days' is missing
call<typeof claim>(id, { type: 'release', days: 1 }); // error: 'days' does not exist
call<typeof app>('clam:1', { type: 'take' }); // error: '"clam:1"' is not assignable
call<typeof app>(id, { type: 'take' }); // error: 'string' is not assignable
call<typeof app>('counter:1', { type: 'take' }); // error: is not assignable
call<typeof total>(id, '1'); // error: 'string' is not assignable to parameter of type 'number'
exactly<number>()(read<typeof user>(id, { type: 'age' }));
exactly<number>()(view.read<typeof app>('article:1', { type: 'likes', since: 1 }));
exactly<string | undefined>()(read<typeof app>('claim:1', null));
exactly<any>()(read(id, null));
read<typeof user>(id, { type: 'followed' }); // error: '"followed"' is not assignable to type
read<typeof app>('nobody', { type: 'age' }); // error: '"nobody"' is not assignable
export const byTag = index<typeof app>('byTag');
exactly<IndexEntry<\`article:\${string}\`, Article>[]>()(byTag.list(['a'], { from: 1, to: 2, reverse: true, after: id, offset: 1, limit: 2 }));
exactly<number>()(index<typeof article>('drafts').list([1])[0].value);
exactly<unknown>()(index<typeof article>('all').list()[0].value);
exactly<number>()(byTag.count([], { from: 'a' }));
exactly<string>()(read<typeof app>(byTag.list()[0].value.author, { type: 'name' }));
declare const side: 'byTag' | 'drafts';
index<typeof article>(side).list(['a']).map(({ key, value }) => [read<typeof article>(key, { type: 'summary' }), value.title]);
index<typeof article>(side as 'byTag' | 'draft'); // error: is not assignable
index<typeof app>('byTags'); // error: '"byTags"' is not assignable
byTag.list([1]); // error: 'number' is not assignable to type 'string'
byTag.count(['a'], { limit: 1 }); // error: 'limit' does not exist
byTag.list([], { consistency: 'stale' }); // error: 'consistency' does not exist
context.read; // error: 'read' does not exist
context.index; // error: 'index' does not exist
view.call; // error: 'call' does not exist
defineMachine({ state: 'store', apply: { a: (_, __, { read }) => 1 }, query: () => 1 }); // error: 'read' does not exist
defineMachine({ state: 'store', apply: () => 1, query: (_, __, { call }) => 1 }); // error: 'call' does not exist
defineMachine({ init: () => 0, apply: (_, __, { call }) => 1, query: () => 1 }); // error: 'call' does not exist

// A prefix wins over the kind '', as at run time.
const rest = defineMachine({ state: 'store', apply: { add: () => 'rest' }, query: () => 1 });
exactly<number>()(call<Combined<{ '': typeof rest; 'counter:': typeof counter }>>('counter:1', { type: 'add' }));
exactly<string>()(call<Combined<{ 'counter:': typeof counter; '': typeof rest }>>(id, { type: 'add' }));

// Handlers that are declared apart, and a test's own \`call\`.
const pay = (_: StoreState, { n }: { n: number }, { call }: Pick<CommandContext, 'call'>) => call<typeof total>(id, n);
const look = (_: StoreView, __: null, { read }: StoreQueryContext) => read<typeof total>(id, null);
export const apart = defineMachine({ state: 'store', transactions: true, apply: { pay }, query: look });
pay(untyped, { n: 1 }, { call: (key: string, command: unknown): any => [key, command] });
export const typed: StoreMachineDefinition<number, null, number> = { state: 'store', apply: (_, n, { call }: CommandContext) => call<typeof total>(id, n), query: look };
export const single = defineMachine({ state: 'store', transactions: true, query: () => 0,
  apply: { move: (_, { to }: { to: string }, { call }): number => call<typeof single>(to, { type: 'credit' }) }, onMessage: { credit: () => 1 } });
export const annotated = defineMachine({ state: 'store', query: () => 0, apply: { a(_, __, given: CommandContext) { given.call<typeof annotated>(id, { type: 'a' }); return id; } } });
const loop = defineMachine({ state: 'store', query: () => 0, apply: { a: (_, __, { call }) => call<typeof loop>(id, { type: 'a' }) } }); // error: implicitly has type 'any'
const large = defineMachine({ state: 'store', apply: { ${handlers(100)} }, query: { ${handlers(120)} } });
${[0, 50, 99].map((n) => `exactly<${n}>()(call<typeof large>(id, { type: 'h${n}' }));`).join('\n')}
${[0, 119].map((n) => `read<typeof large>(id, { type: 'h${n}' }).toFixed();`).join('\n')}
`;
