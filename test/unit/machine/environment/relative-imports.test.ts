// biome-ignore-all lint/suspicious/noTemplateCurlyInString: reason: these strings are source texts
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { relativeImports } from '../../../../src/machine/environment/relative-imports.ts';

const test = suite('machine/environment/relative-imports');

test('each form of import is found', () => {
  for (const source of [
    "import {\n a, // it's the price\n größe } from './a'",
    "import /* first */ './a'",
    'function f(){}import{c}from"./a"',
    "export * as all from './a'",
    "import data from './a' with { type: 'json' }",
    "import type from './a'",
    "import type, { b } from './a'",
    "import { type B, c } from './a'",
    "export type B = 1; import c from './a'",
    "import a = require('./a')",
    "const { a } = require ( './a' )",
    'await import(/* chunk */ `./a`)',
    "import('./a').then(() => {})",
    "`${await import('./a')}`",
    "const text = `\n/*`; require('./a'); /* */",
    "const half = total! / 2, a = require('./a')",
    "const half = sum()!/2, a = require('./a')",
    "function f(){return!/'/.test(b)}require('./a')",
    "import a from // the rates\n'./a'",
    "const quote = /['`]/; require('./a')",
    "const view = <p>It's <b>bold</b></p>;\nrequire('./a')",
  ])
    assert.equal(relativeImports(source), ['./a'], source);
});

test('comments, strings, types, packages and computed paths are no imports', () => {
  for (const source of [
    "run(); // import './a'",
    "run(); /* require('./a') */",
    "/** @import { A } from './a' */",
    'const text = "import \'./a\'"',
    "const text = `\nimport a from './a'`",
    "  import type { A } from './a'",
    "export type * from './a'",
    "let a: import('./a').A, all: typeof import('./a')",
    "import 'a'; read('./a'); Array.from('./a')",
    'import(`./${name}`)',
  ])
    assert.equal(relativeImports(source), [], source);
});

test('folders and unusual names count as paths', () => {
  for (const path of ['.', '..', './', '../', './a?b', './a!/b'])
    assert.equal(relativeImports(`require('${path}')`), [path]);
  assert.equal(relativeImports("require('.a'); require('...'); split('.')"), []);
});

test.run();
