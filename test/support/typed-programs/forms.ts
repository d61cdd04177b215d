/**
 * A machine for each combination of the forms of `apply`, `query` and `onMessage`. Each reply must have its handler's
 * type, whether the machine is alone or a kind, and no machine may change the types of another kind.
 */

interface Form {
  code: string;
  /** A message that the form accepts, and the type of its reply. */
  probe?: [message: string, reply: string];
}

const table = (first: string): string => `{ ${first}, other: () => new Date() }`;
const handlersOf = (option: string, type: string): Form[] => [
  { code: `${option}: {}` },
  ...['()', '(_, m: { n: number })', '(_, m)', '(_, m: unknown)'].map(
    (parameters): Form => ({
      code: `${option}: ${table(`${type}: ${parameters} => ['${option}'] as const`)}`,
      probe: [`{ type: '${type}'${parameters.includes('n: ') ? ', n: 1' : ''} }`, `readonly ['${option}']`],
    }),
  ),
];
const functionsOf = (option: string): Form[] =>
  ['(_)', '(_, m: number)', '(_, m)', '(_, m: any)'].map((parameters) => ({
    code: `${option}: ${parameters} => ['${option}'] as const`,
    probe: ['1', `readonly ['${option}']`],
  }));

const APPLY: Form[] = [
  ...handlersOf('apply', 'run'),
  ...functionsOf('apply'),
  { code: `command, apply: ${table('run: (_, m) => m.n')}`, probe: ["{ type: 'run', n: 1 }", 'number'] },
  { code: 'command, apply: (_, m) => m.type.length', probe: ["{ type: 'other' }", 'number'] },
];
const QUERY = [...handlersOf('query', 'ask'), ...functionsOf('query')];
const ON_MESSAGE: Form[] = [{ code: '' }, ...handlersOf('onMessage', 'tell')];

const isTable = ({ code }: Form): boolean => /^(command, )?\w+: \{/.test(code);

function check([apply, query, onMessage]: Form[], at: number): string {
  const probe = ({ probe }: Form, use: (message: string) => string): string =>
    probe === undefined ? '' : `exactly<${probe[1]}>()(${use(probe[0])});`;
  const options = [apply, query, onMessage].map(({ code }) => code).join(', ');
  const lines = [
    `const machine = defineMachine({ state: 'store', ${options} });`,
    `const alone = open(machine), app = combineMachines({ name: 'app', version: 1, transactions: true, kinds: { 'a:': machine, 'b:': witness } }), db = open(app);`,
    probe(apply, (message) => `await alone.propose('a', ${message})`),
    probe(apply, (message) => `await db.propose('a:', ${message})`),
    probe(apply, (message) => `(await db.proposeAtomic([['a:', ${message}]]))[0]`),
    probe(apply, (message) => `call<typeof app>('a:', ${message})`),
    probe(onMessage, (message) => `call<typeof app>('a:', ${message})`),
    probe(query, (message) => `await alone.read('a', ${message})`),
    probe(query, (message) => `await db.read('a:', ${message})`),
    probe(query, (message) => `(await db.readAtomic([['a:', ${message}]]))[0]`),
    probe(query, (message) => `first(alone.subscribe('a', ${message}))`),
    probe(query, (message) => `first(db.subscribe('a:', ${message}))`),
    probe(query, (message) => `read<typeof app>('a:', ${message})`),
    "exactly<number>()(await db.propose('b:', { type: 'add', mode: 'on' }));",
    "exactly<[number]>()(await db.proposeAtomic([['b:', { type: 'add', mode: 'on' }]]));",
    "exactly<number>()(await db.read('b:', { type: 'age' }));",
    "exactly<[number]>()(await db.readAtomic([['b:', { type: 'age' }]]));",
    "exactly<number>()(first(db.subscribe('b:', { type: 'age' })));",
  ];
  return `async function case${at}() {\n${lines.map((line) => line && `${line} // ${options}\n`).join('')}}`;
}

// Only a machine whose `apply` is a table can have `onMessage`.
const combinations = APPLY.flatMap((apply) =>
  QUERY.flatMap((query) =>
    ON_MESSAGE.slice(0, isTable(apply) ? undefined : 1).map((onMessage) => [apply, query, onMessage]),
  ),
);

export const FORMS = `import { combineMachines, type CommandContext, defineMachine, type Machine, type MachineHandle, type Schema, type StoreQueryContext, type Subscription } from 'synod';
import { exactly } from './exactly.mjs';
declare const command: Schema<{ type: 'run'; n: number } | { type: 'other' }>;
declare const call: CommandContext['call'], read: StoreQueryContext['read'];
declare function open<M extends Machine<any, any, any, any, any>>(machine: M): MachineHandle<M>;
declare function first<Answer>(answers: Subscription<Answer>): Answer;
const witness = defineMachine({ state: 'store', apply: { add: (_, m: { mode: 'on' | 'off' }) => 1, name: () => '' }, query: { age: () => 1, name: () => '' } });
const plain = open(defineMachine({ init: () => ({ n: 0 }), apply: (state, n: number) => (state.n += n), query: { n: (state) => state.n, key: (_, __, { key }) => key } }));
exactly<number>()(await plain.propose('a', 1));
exactly<number>()(await plain.read('a', { type: 'n' }));
exactly<string>()(await plain.read('a', { type: 'key' }));
${combinations.map(check).join('\n')}
`;
