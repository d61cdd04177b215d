/** Shows that each architecture rule can fail, with snippets that it must report and snippets that it must accept. */
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { contractViolations } from './contracts.ts';
import { dependencyViolations, importCycles, outboxViolations } from './dependencies.ts';
import {
  ambiguousRuleViolations,
  citationViolations,
  linkViolations,
  packageLinkViolations,
  pathViolations,
  ruleNumberViolations,
} from './references.ts';
import * as rules from './rules.ts';
import { parse } from './source-file.ts';

const HOT = '/**\n * Job.\n * @hot\n */\n';
const ABSENT_MARKER = ['TO', 'DO'].join('');
const FOREIGN_PATH = ['', 'home', 'someone', 'x'].join('/');

type Rule = (file: ReturnType<typeof parse>) => string[];

const test = suite('architecture rules');

/** Every bad snippet gives exactly one violation, every good one none. */
function separates(rule: Rule, path: string, bad: readonly string[], good: readonly string[]): void {
  for (const text of bad) assert.is(rule(parse(path, text)).length, 1, `must be found: ${text}`);
  for (const text of good) assert.equal(rule(parse(path, text)), [], `must pass: ${text}`);
}

test('an import from a forbidden area or package is reported', () => {
  separates(
    dependencyViolations,
    'src/paxos/replica.ts',
    [
      "import { Ring } from '../memory/ring.ts';",
      "import type { Ring } from '../memory/ring.ts';",
      "import {\n  one,\n  two,\n} from '../wire/frame.ts';",
      "import { readFileSync } from 'node:fs';",
      "import 'piscina';",
      "export { Ring } from '../memory/ring.ts';",
      "const ring = await import('../memory/ring.ts');",
    ],
    ["import { align } from '../base/bits.ts';\nimport { B } from './ballot.ts';"],
  );
  separates(
    dependencyViolations,
    'src/coordinator/client.ts',
    ["import type { GroupDriver } from '../replica/group/driver.ts';", "import { Piscina } from 'other';"],
    [
      "import type { LaneData } from '../replica/worker/protocol.ts';\nimport { Piscina } from 'piscina';",
      "import { on } from 'node:events';",
    ],
  );
  separates(dependencyViolations, 'src/handles/node.ts', ["import { a } from '../server/open.ts';"], []);
  separates(
    dependencyViolations,
    'src/server/http/server.ts',
    ["import { a } from '../resp/server.ts';"],
    ["import { a } from '../auth.ts';"],
  );
  assert.match(dependencyViolations(parse('src/stray/file.ts', ''))[0] as string, /no area/);
});

test('an import from a higher or equal part of an area is reported', () => {
  separates(
    dependencyViolations,
    'src/machine/store-backed/file.ts',
    ["import { a } from '../define-machine.ts';", "import { a } from '../plain-state/state-image.ts';"],
    ["import { a } from '../definition/store-state.ts';", "import { a } from './stored-json.ts';"],
  );
  separates(
    dependencyViolations,
    'src/resharding/build/file.ts',
    ["import { a } from '../nodes/wishes.ts';"],
    ["import { a } from '../refusals.ts';"],
  );
  assert.match(dependencyViolations(parse('src/machine/loose.ts', ''))[0] as string, /no part/);
});

test('a test for a promise that depends on the global Promise is reported', () => {
  separates(rules.sourceViolations, 'src/api/calls.ts', ['if (a instanceof Promise) b();'], ['if (isPromise(a)) b();']);
});

test("a method that file handles lack under Plug'n'Play is reported", () => {
  const lacking = ['await file.sync();', 'await this.#file?.datasync();', 'await file.readv(parts);'];
  separates(rules.sourceViolations, 'src/handles/a.ts', lacking, ['await syncHandle(file);']);
});

test('a listener that binds its address by itself is reported', () => {
  const direct = ['server.listen({ host, port });', 'this.#server.listen(options);'];
  separates(rules.sourceViolations, 'workers/a.ts', direct, ['await bindServer(server, address);']);
});

test('a second reader of the Outbox is reported', () => {
  const text = "import { Outbox } from '../../paxos/outbox.ts';";
  assert.is(outboxViolations(parse('src/replica/apply/applier.ts', text)).length, 1);
  assert.equal(outboxViolations(parse('src/replica/group/driver.ts', text)), []);
});

test('import cycles are reported, including those through type imports', () => {
  const a = parse('src/base/a.ts', "import { b } from './b.ts';");
  const b = parse('src/base/b.ts', "import { c } from './c.ts';");
  assert.equal(importCycles([a, b, parse('src/base/c.ts', "import { a } from './a.ts';")]), [
    'src/base/a.ts → src/base/b.ts → src/base/c.ts → src/base/a.ts',
  ]);
  assert.is(importCycles([a, b, parse('src/base/c.ts', "import type { a } from './a.ts';")]).length, 1);
});

test('clocks, promises, randomness and shared memory are reported in the core', () => {
  separates(
    rules.coreViolations,
    'src/paxos/replica.ts',
    [
      'async function f() {}',
      'const t = Date.now();',
      'Math.random();',
      'Atomics.load(words, 0);',
      'let slot = 5n;',
      'setTimeout(f, 1);',
      'console.error(1);',
    ],
    [
      '// a Promise, async and Date in a comment',
      "const text = 'await Promise';",
      '/* Atomics\n async */ const x = 1;',
    ],
  );
});

test('allocating syntax is reported in hot files', () => {
  separates(
    rules.hotViolations,
    'src/rings/ring.ts',
    [
      'const a = 12n;',
      'call(...rest);',
      'bytes.subarray(1);',
      'for (const x of list) f(x);',
      'list.forEach(f);',
      'for (;;) {\n  if (x) {\n    try {\n    } catch {\n    }\n  }\n}',
    ].map((text) => HOT + text),
    [
      HOT + 'for (let i = 0; i < 9; i++) f(i);',
      HOT + 'try {\n  f();\n} finally {\n  for (;;) {\n    g();\n  }\n}',
      HOT + 'class A {\n  constructor(a: B) {\n    for (const x of a) f(...x);\n  }\n}',
      HOT + '// reason: runs once\ncall(...rest);',
      'for (const x of list) f(...x);',
    ],
  );
  const after = `${HOT}class A {\n  constructor(a: B) {\n    f(a);\n  }\n  g() {\n    h(...x);\n  }\n}`;
  assert.is(rules.hotViolations(parse('src/rings/ring.ts', after)).length, 1);
});

test('a template literal in an assertion message is reported', () => {
  separates(
    rules.assertMessageViolations,
    'src/storage/wal/wal.ts',
    ['assert(a, `b ${c}`);', 'requires(\n  a,\n  `b`,\n);'],
    ["assert(a, 'b');\nconst text = `c`;", 'throw new Error(`c`);', 'other.assert(a, `b`);', 'assertPowerOfTwo(`b`);'],
  );
});

test('index casts and the word "commit" in rings are reported', () => {
  separates(
    rules.sourceViolations,
    'src/rings/ring.ts',
    ['ring.commit();', 'const a = words[at] as number;', 'const b = this.numbers[NEXT]! - 1;'],
    [
      "values['timeout'] as number;",
      'if (a[0] !== b) wait(1000);',
      'const mask = 0x1fffff;',
      '// console.log, 65536',
      "f('commit(');",
    ],
  );
  assert.equal(rules.sourceViolations(parse('src/rings/status-block.ts', 'this.commit();')), []);
});

test('a retired noun is reported in the name of a type or function', () => {
  separates(
    rules.sourceViolations,
    'src/handles/a.ts',
    ['class Accord {}', 'interface WorkerBirths {}', 'function showPulse() {}'],
    ['function sortAccordingTo() {}', 'stored.isInDoubt = true;'],
  );
});

test('a sleep in a test is reported', () => {
  separates(
    rules.testViolations,
    'test/unit/a.test.ts',
    ['await new Promise((resolve) => setTimeout(resolve, 100));'],
    ['const timer = setTimeout(() => reject(late), LIMIT_MS);', '// test.only(', "test('a', f);"],
  );
});

test('unfinished-work markers, private paths and unexplained suppressions are reported', () => {
  separates(
    rules.textViolations,
    'src/ARCHITECTURE.md',
    [
      `${ABSENT_MARKER}: later`,
      `see ${FOREIGN_PATH}`,
      ['// @ts', 'nocheck'].join('-'),
      ['// biome', 'ignore lint/x'].join('-'),
    ],
    [
      'see https://example.org/work/item',
      'ratio of log/work/total',
      `// ${['biome', 'ignore'].join('-')} lint/x: because`,
    ],
  );
});

test('a file without a header comment is reported', () => {
  separates(
    rules.headerViolations,
    'src/a.ts',
    ["import 'b';", '// job'],
    ['/** Job. */', '#!/usr/bin/env node\n/** Job. */'],
  );
});

test('strings, comments and regular expressions are distinguished from code', () => {
  const code = (text: string) => parse('src/a.ts', text).codeLines.join('\n').replace(/ +/g, ' ');
  assert.is(code("a('// no'); b"), "a(' '); b");
  assert.is(code('a / b; c / d;'), 'a / b; c / d;');
  assert.is(code("x.replace(/'/g, y); z('w')"), "x.replace( , y); z(' ')");
  assert.is(code('`a\nb` c'), '` \n ` c');
});

test('a rule number without a definition is reported', () => {
  const protocol = parse('src/paxos/PROTOCOL.md', '| S1 | Persist before answering. |');
  separates(
    (file) => ruleNumberViolations([protocol, file]),
    'src/a.ts',
    ['// see S2', '/** Waits (S1, P7). */'],
    ['// see S1', '// ensures P7: votes are durable\n// see P7', "f('S2'); // V8"],
  );
});

test('a rule number that two files define is reported', () => {
  const home = parse('src/b.ts', ' * ensures P7: votes are durable');
  separates(
    (file) => ambiguousRuleViolations([home, file]),
    'src/a.ts',
    ['// P7  Another rule.', ' * requires P7: something else'],
    ['// P8  Another rule.', '// see P7', "ensures(a, 'P7: votes must be durable');"],
  );
});

test('a cited path that does not exist is reported', () => {
  const tree = ['src/storage/wal/writer.ts'];
  separates(
    (file) => pathViolations([file], tree),
    'src/a.ts',
    ['// see reader.ts', '// see storage/log', '// see log/writer.ts', '// see iter.ts'],
    ['// see writer.ts.', '// see storage/wal/ and src/storage/wal/writer', '// read/write', "f('reader.ts');"],
  );
});

test('a link to a missing file or heading is reported', () => {
  const root = fileURLToPath(new URL('../../../', import.meta.url));
  separates(
    (file) => linkViolations(root, [file]),
    'README.md',
    ['[a](missing.md)', '# Title\n[a](#other)'],
    ['[a](package.json)', '## The `kv` store, explained\n[a](README.md#the-kv-store-explained)', '[a](https://a.org)'],
  );
});

test('a message that cites a missing page or heading is reported', () => {
  const manual = [parse('src/docs/a.md', '# A\n## Run `it`\n')];
  separates(
    (file) => citationViolations([file], manual),
    'src/b.ts',
    ["'See b.md.'", '`Follow "Run" in a.md.`', `'Follow "Run that" ' +\n  'in src/docs/a.md.'`],
    ["'See a.md.'", '`Follow "Run it" in a.md.`', `'Follow "Run it" in ' +\n  'src/docs/a.md.'`],
  );
});

test('a link that leaves the installed package is reported', () => {
  const rule: Rule = (file) => packageLinkViolations([file], ['src/docs', '!src/docs/data']);
  separates(
    rule,
    'src/docs/a.md',
    ['[a](../ARCHITECTURE.md#rings)', '![a](../../bench/a.svg)', '[a](data/a)', '[a](../docs-old/a.md)'],
    ['[a](b.md#c)', '[a](#c)', '[a](example/)', '[a](../../README.md)', '[a](https://a.org)'],
  );
  separates(rule, 'bench/README.md', [], ['[a](main.ts)']);
});

test("code outside the core that could write the core's state is reported", () => {
  const writes = ['(view as ReplicaState).isHeld = true;', 'Object.assign(driver.replica.state, status);'];
  separates(rules.sourceViolations, 'src/replica/a.ts', writes, ['replica.inputs.setEpochStatus(status);']);
  separates(rules.sourceViolations, 'src/paxos/a.ts', [], writes);
});

test.run();

// Shows that the rule which ties contracts to tests can fail.
// The numbers are assembled at run time, so that this file does not count as a test of those contracts.
const NUMBER = ['Z', '1'].join('');
const PATH = 'src/paxos/replica.ts';
const ensuring = parse(PATH, `/**\n * ensures  ${NUMBER}: it holds\n */\n`);
const requiring = parse(PATH, `if (CONTRACTS) requires(a,\n '${NUMBER}: it must hold');\n`);
const unit = parse('test/unit/paxos/replica.test.ts', `houseContractsTest('${NUMBER}: holds', () => {});\n`);
const property = parse(
  'test/property/replica.property.test.ts',
  `houseContractsTest('(${NUMBER}) holds', () => {});\n`,
);
const longer = parse('test/unit/paxos/other.test.ts', `houseContractsTest('${NUMBER}0: holds', () => {});\n`);

const houseContractsTest = suite('architecture rules: contracts');

houseContractsTest(
  'an ensures contract needs a unit test and a property test, and a requires contract needs a unit test',
  () => {
    assert.is(contractViolations([ensuring], []).length, 2);
    assert.is(contractViolations([ensuring], [unit]).length, 1);
    assert.is(contractViolations([ensuring], [property]).length, 1);
    assert.equal(contractViolations([ensuring], [unit, property]), []);
    assert.is(contractViolations([requiring], [property]).length, 1);
    assert.equal(contractViolations([requiring], [unit]), []);
    assert.is(contractViolations([ensuring], [longer, property]).length, 1, 'a longer number is another one');
  },
);

houseContractsTest.run();
