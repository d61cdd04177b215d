/** A handler with `await` is refused when its machine is defined, and its nearest correct neighbors are not. */
import { doesNotThrow, strictEqual, throws } from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { suite } from 'uvu';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import { awaits, refuseAwait } from '../../../../src/machine/definition/deferred-code.ts';

const test = suite('machine/definition/deferred-code');

/** Returns the function with this body, which must be valid. */
const handlerWith = (body: string): unknown => new Function(`return (state, command) => { ${body} };`)();
const hasAwait = (body: string, mayBeRenamed = true): boolean => awaits(String(handlerWith(body)), () => mayBeRenamed);

test('the keyword is found in every kind of deferred code', () => {
  for (const body of [
    'command.skus.forEach(async (sku) => { await call(sku); state.put(sku, 1); });',
    'each(command.skus, async () => await 0);',
    'queue.add(async () => await 0);',
    'setImmediate(async () => await 0);',
    '(async () => { await (0); })();',
    'return (async () => await 0)();',
    'async function later() { for await (const line of lines) {} }',
    'const later = async () => { await using file = open(); };',
    'const later = async () => `sum ${await total}`;',
    'const later = async () => [...await list];',
    'const later = async () => ({ key: await /* the value */ { then } });',
    'const later = async () => total / await count / 2;',
    'unreplicated(() => log(")")); const later = async () => await 0;',
  ])
    strictEqual(hasAwait(body), true, body);
});

test('strings, templates, regular expressions, comments and the names of properties do not count', () => {
  for (const body of [
    `return ['await', "we await (it)"];`,
    'return `await ${state} await ${`await`} await`;',
    'if (command) /await [(]/.test(command); return /await it/;',
    '// await it\n /* await it */',
    'return [state.await, state?.await, state . await(1), awaited, await_, $await];',
    'const { await: wait } = command; return { await: 1 };',
    'return { await() {}, get await() {}, async await(a = (1)) {} };',
    'return class { await = 1; #await; static await; await };',
    'ship(command).catch(() => {}); ship(command).then(async () => {});',
  ])
    strictEqual(hasAwait(body), false, body);
  strictEqual(
    awaits('await(state, command) { return 1; }', () => false),
    false,
  );
});

test('await is allowed inside unreplicated, in each form that compilers and bundlers give that call', () => {
  const callees = ['unreplicated', 'synod.unreplicated', 'unreplicated?.', 'synod["unreplicated"]', 'unreplicated2'];
  for (const callee of [...callees, 'unreplicated$1', '(0, _synod.unreplicated)', '(0,__vi_import_0__.unreplicated)'])
    strictEqual(hasAwait(`${callee}(async () => { await ship(f(1)); await 0; });`, false), false, callee);
});

test('another function can stand for it only in a machine whose files mention it', () => {
  const folder = mkdtempSync(join(tmpdir(), 'synod-await-'));
  using _ = { [Symbol.dispose]: () => rmSync(folder, { recursive: true }) };
  const file = join(folder, 'machine.mjs');
  writeFileSync(file, "import { quietly } from './log.mjs';");
  for (const body of ['quietly(async () => await 0);', '(0, log.q)(function () { (async () => await 0)(); });']) {
    const check = (): void => refuseAwait({ apply: handlerWith(body) } as never, pathToFileURL(file).href);
    writeFileSync(join(folder, 'log.mjs'), "export { unreplicated as quietly } from 'synod';");
    doesNotThrow(check);
    writeFileSync(join(folder, 'log.mjs'), 'export const quietly = (work) => work();');
    throws(check, /apply has an await/);
  }
});

test('a minified handler loads, but one that has only lost its white space is checked', () => {
  const inlined = '{(async function(t){await f(t)})("paid").catch(()=>{})}';
  for (const head of ['pay(t,{amount:e})', 't=>', '(t,e)=>', 'function(t)', '()=>'])
    strictEqual(
      awaits(head + inlined, () => false),
      false,
      head,
    );
  for (const head of ['pay(state,{amount})', 'state=>', '(t, e) => '])
    strictEqual(
      awaits(head + inlined, () => false),
      true,
      head,
    );
});

test('defineMachine names the handler and the remedy', () => {
  const [late, apply] = [handlerWith('[1].forEach(async (n) => await n);'), { pass() {} }];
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
