/** The public API is the one in the checked-in reports, and the reports notice each kind of change. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Declarations } from './declarations.ts';
import { firstDifference, generateReports, storedReports } from './reports.ts';

const test = suite('api');

test('the checked-in reports match the build', async () => {
  const difference = firstDifference(storedReports(), await generateReports());
  const advice = 'If that is intended, run `npm run api`, and check that the diff breaks no earlier program.';
  assert.not(difference, `The public API differs from ${difference}\n${advice}`);
});

function report(files: Record<string, string>) {
  const folder = mkdtempSync(join(tmpdir(), 'synod-api-'));
  try {
    for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, `${name}.d.ts`), text);
    const declarations = new Declarations({ main: join(folder, 'index.d.ts') });
    return { exports: declarations.exports(), text: declarations.texts().join('') };
  } finally {
    rmSync(folder, { recursive: true });
  }
}

test('exports are followed through lists and aliases, and a class exported as a type is no value', () => {
  const { exports } = report({
    index: "export { A, type B, f as g } from './a.ts';\nexport type { C } from './b.ts';\n",
    a: 'export declare class A {\n}\nexport declare class B {\n}\nexport declare function f(): void;\n',
    b: 'export declare class C {\n}\n',
  });
  assert.equal(
    exports,
    ['value A', 'type B', 'type C', 'value g = f'].map((entry) => `main: ${entry} (stable)`),
  );
});

test('each export has exactly one known tier, and none comes from a wildcard', () => {
  const tagged = (tags: string) => report({ index: `/**\n * Text.\n * ${tags}\n */\nexport type A = 1;\n` }).exports;
  assert.equal(['@example', '@category Advanced', '@category Unpromised', '@experimental'].flatMap(tagged), [
    'main: type A (stable)',
    'main: type A (stable)',
    'main: type A (unpromised)',
    'main: type A (experimental)',
  ]);
  for (const tags of ['@category Expert', '@category Unpromised\n * @experimental'])
    assert.throws(() => tagged(tags), /is not a tier/);
  for (const form of ['export *', 'export type *'])
    assert.throws(() => report({ index: `${form} from './a.ts';\n` }), /List the exports by name/);
});

test('the report has overloads, tiers and unexported types in use, but no comments or unused types', () => {
  const { text } = report({
    index: [
      "import type { A as Renamed } from './a.ts';",
      '/**\n * Text.\n * @experimental\n */',
      'export declare function f(unused: Renamed): void;',
      "/** Text. */\nexport declare function f(): import('./a.ts').B;",
    ].join('\n'),
    a: 'type C = 1;\nexport interface A {\n    /** Text. */\n    c: C;\n}\nexport type B = 2;\nexport type Unused = 3;\n',
  });
  const functions = '/** @experimental */\nfunction f(unused: A): void;\nfunction f(): B;\n';
  assert.is(text, `interface A {\n    c: C;\n}\ntype B = 2;\ntype C = 1;\n${functions}`);
});

test('a statement of an unknown form, or an export without a declaration, is an error', () => {
  assert.throws(() => report({ index: 'export default 1;\n' }), /cannot read this statement: export default 1/);
  assert.throws(() => report({ index: "export { A } from './a.ts';\n", a: 'export {};\n' }), /A, which has no decl/);
});

test.run();
