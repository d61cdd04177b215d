/** A handler that awaits with its state or context is refused when its machine is defined, and its correct neighbors are not. */
import { strictEqual, throws } from 'node:assert/strict';
import { suite } from 'uvu';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import { defers } from '../../../../src/machine/definition/deferred-code.ts';

const test = suite('machine/definition/deferred-code');

/** Returns the function with this body, which must be valid. */
const handlerWith = (body: string, head = 'state, command, { call, key }'): unknown =>
  new Function(`return (${head}) => { ${body} };`)();

function expect(isRefused: boolean, bodies: string[], head?: string, isStore = true): void {
  for (const body of bodies) strictEqual(defers(String(handlerWith(body, head)), isStore), isRefused, body);
}

test('every kind of deferred code is found', () => {
  expect(true, [
    'command.skus.forEach(async (sku) => { await call(sku); state.put(sku, 1); });',
    'command.skus.forEach(async (sku) => found.push(await state.get(sku)));',
    'limit(async () => { await 0; call("other"); });',
    'limit(async () => { await 0; add(state, 1); });',
    'queue.add(async () => await state.get("n"));',
    'setImmediate(async () => state.delete(await name));',
    '(async () => { await (0); state.put("n", 1); })();',
    'async function later() { for await (const line of lines) { state.put(line, 1); } }',
    'const later = async () => { await using file = open(state); };',
    'const later = async () => `sum ${await state.get("n")}`;',
    'const later = async () => [...await state.list()];',
    'const later = async () => { if (await (state.get("n"))) { seen[key] = 1; } };',
    'unreplicated(() => log(")")); const later = async () => await call();',
  ]);
});

test('the state and the context are followed through the variables of the handler', () => {
  const bodies = [
    'limit(async () => { await 0; context.send("other"); });',
    'const { call: run } = context; limit(async () => { await run("other"); });',
    'const one = 1, add = (n) => state.put("n", n); limit(async () => add(await one));',
    'if (command) { const add = (n) => state.put("n", n); limit(async () => add(await 1)); }',
    'function add(n) { state.put("n", n); } command.forEach(async (n) => add(await n));',
  ];
  expect(true, bodies, 'state, command, context');
  const ofPlain = [
    'const { cart } = state; command.forEach(async (n) => cart.push(await n));',
    'limit(async () => { state.sums[key].total += await 1; });',
    '(async () => { await 0; state.lines.push(command); })();',
    'const order = state.orders[key]; (async () => { await 0; order.paid = true; })();',
    'limit(async () => { await 0; delete state.orders[key]; });',
    'for (const order of state.orders) command.forEach(async (id) => { await 0; order.paid = id; });',
    'Object.values(state.orders).forEach(async (order) => { await 0; order.paid = true; });',
  ];
  expect(true, ofPlain, undefined, false);
});

test('a logger may read the data that the handler has taken from its state or context', () => {
  const loggers = [
    'ship(key).catch(async (error) => { await report(key, error); });',
    'const balance = (state.get("n") ?? 0) + 1; tracer.trace("pay", async () => { await ship(key, balance); });',
    'const order = state.get("order"), { lines } = order; async function audit() { await ship(lines.join()); } audit();',
  ];
  expect(false, loggers);
  expect(false, [loggers[0]], undefined, false);
  expect(false, ['e.forEach(async e=>{await f(n,o,e)})'], 't,e,{key:n,options:{region:o}}');
  const ofContext = ['const { key, call } = context;', 'const key = context.key;'];
  const logger = 'queue.add(async () => await ship(key));';
  expect(
    false,
    ofContext.map((taken) => `${taken} ${logger}`),
    'state, command, context',
  );
  expect(true, [
    'const order = state.get("order"); command.forEach(async (n) => { order.total += await n; });',
    'const { lines } = state.get("order"); command.forEach(async (n) => lines.push(await n));',
    'const balance = () => state.get("n"); command.forEach(async (n) => ship(await n, balance()));',
    'const orders = repositoryOf(state, key); command.forEach(async (n) => orders.save(await n));',
    'command.forEach(async (n) => pay(call, key, await n));',
  ]);
});

test('a statement without a semicolon ends at its line', () => {
  expect(false, [
    'const audit = async (line) => await ship(line)\n state.put("n", 1)\n audit(command)',
    'const { line } = command\n state.put("n", 1)\n queue.add(async () => { await ship(line) })',
  ]);
  expect(true, [
    'const later = async (n) =>\n add(await n) ||\n state\n .put("n", n)\n later(1)',
    'command.forEach(async (n) => await\n ship(n, state));',
    'command.forEach(async (n) => await n\n instanceof Order && state.put("n", 1));',
    'const orders = new\n Orders(state); command.forEach(async (n) => orders.save(await n));',
    'const one = 1\n const add = (n) =>\n state.put("n", n)\n limit(async () => add(await one))',
  ]);
});

test('strings, templates, regular expressions, comments and the names of properties do not count', () => {
  const bodies = [
    `return ['await', "we await (it)"];`,
    'return `await ${state} await ${`await`} await`;',
    'if (command) /await [(]/.test(command); return /await it/;',
    '// await it\n /* await it */',
    'return [state.await, state?.await, state . await(1), awaited, await_, $await];',
    'const { await: wait } = command; return { await: 1 };',
    'return { await() {}, get await() {}, async await(a = (1)) {} };',
    'return class { await = 1; #await; static await; await };',
  ];
  expect(
    false,
    bodies.map((body) => `command.forEach(async (n) => { state.put(n, 1); ${body} });`),
  );
});

test('anything is allowed inside unreplicated, in each form that compilers and bundlers give that call', () => {
  const callees = ['unreplicated', 'synod.unreplicated', 'unreplicated?.', 'synod["unreplicated"]', 'unreplicated2'];
  callees.push('unreplicated$1', '(0, _synod.unreplicated)', '(0,__vi_import_0__.unreplicated)');
  expect(
    false,
    callees.map((callee) => `${callee}(async () => { await ship(describe(state)); await 0; });`),
  );
});

test('a logger may read in a renamed unreplicated, and where a minifier has put it', () => {
  const reads = 'await f(key, balance.toFixed(), state.get("n"), { state: 1 }, command.state)';
  const loggers = [
    `u(async () => { ${reads}; });`,
    `(0, log.q)(() => tracer.trace("pay", async (span) => ${reads}));`,
    `(async function () { ${reads}; })().catch(() => {});`,
    `!async function () { ${reads}; }().catch(() => {});`,
  ];
  expect(
    false,
    loggers.map((logger) => `const balance = state.get("n"); ${logger} state.put("n", 1);`),
  );
  const ofPlain = [
    'u(async () => await f(state, state.sum, state.list.join()));',
    'state.orders.forEach(async (order) => { sent.push(await f(order.id, order.lines.join())); });',
    'if (state.sum > 0) (async function (line) { line.sent = await f(line); })({});',
  ];
  expect(false, ofPlain, undefined, false);
});

test("in minified code, a logger's own variables are told from those of the handler", () => {
  const head = 't,{skus:e,at:o=Date.now(),note:i="no note"},{call:n}';
  const loggers = [
    'async function(t){await t.put()}',
    'async t=>{await f(t)}',
    'async({line:t},...n)=>await n(t)',
    'async e=>{const o=await e,t=o.body,{ok:n}=o;n(t)}',
    'async e=>{try{await new Promise((t,n)=>n(t))}catch{}}',
    'async e=>{try{await e}catch(t){f(t)}}',
    'async e=>{for(const[t,n]of e)await n(t,Date.now())}',
  ];
  expect(
    false,
    loggers.map((logger) => `e.forEach(${logger}),t.put(e,n(e))`),
    head,
  );
  expect(true, ['e.forEach(async e=>{await n(e)})', 'e.forEach(async function(n){await 0,t.put(n,1)})'], head);
  for (const source of ['t=>f(async e=>t.put(await e))', '["pay"](t){f(async e=>t.put(await e))}'])
    strictEqual(defers(source, true), true, source);
});

test('defineMachine names the handler and the remedy', () => {
  const [late, apply] = [handlerWith('[1].forEach(async (n) => state.put(await n));'), { pass() {} }];
  for (const [path, options] of Object.entries({
    apply: { apply: late },
    'apply.order': { apply: { order: late } },
    query: { query: late },
    'onMessage.take': { onMessage: { take: late } },
    onTimer: { onTimer: late },
    onReturn: { onReturn: late },
    'migrations.1': { migrations: { 1: late } },
  }))
    throws(() => defineMachine({ state: 'store', version: 1, apply, ...options } as never), {
      code: 'ERR_SYNOD_MACHINE_MODULE',
      message: RegExp(`^defineMachine: ${path} has an await.*Remove async and await.*move the async function out`),
    });
});

test.run();
