/** Problems reach the application through its logger, its listeners or, if it has neither, process warnings. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { codeOf } from '../../support/code-of.ts';
import { MachineModules } from '../../support/machine-modules.ts';
import { processWarningsOf } from '../../support/process-warnings.ts';
import { until } from '../../support/until.ts';

const test = suite('integration/machines/machine-warnings');

const FAULTY = `state: 'store', apply: (state, name) => state.get('missing')[name], query: () => 0`;
const about = (pattern: RegExp, texts: string[]) => texts.filter((text) => pattern.test(text));

test('a bug in apply is shown once with its stack, and goes to a listener instead if there is one', async () => {
  using modules = new MachineModules();
  const heard: string[] = [];
  const shown = await processWarningsOf(async (shown) => {
    await using cluster = await modules.open(modules.define(FAULTY), { durability: 'memory', shards: 2 });
    for (const key of 'abcdef') assert.is(await codeOf(cluster.propose(key, 'first')), 'ERR_SYNOD_MACHINE_BUG');
    await until(() => about(/first/, shown).length > 0);
    cluster.on('warning', (text) => heard.push(text));
    await codeOf(cluster.propose('a', 'second'));
    await until(() => about(/second/, heard).length > 0);
  });
  assert.is(about(/like a bug/, shown).length, 1);
  assert.match(about(/like a bug/, shown)[0], /'first'\)\n +at .*machine-0\.mjs:\d+/);
});

test('a stopped shard is shown, unless there is a logger', async () => {
  using modules = new MachineModules();
  const machine = modules.define(`init: () => ({}), apply: (state) => state.no.such, query: () => 0`);
  const logged: string[] = [];
  const logger = { debug() {}, info() {}, warn() {}, error: (_: object, text: string) => void logged.push(text) };
  const shown = await processWarningsOf(async (shown) => {
    for (const [options, texts] of [[{ logger }, logged] as const, [{}, shown] as const]) {
      assert.equal(about(/such/, shown), []);
      await using cluster = await modules.open(machine, { durability: 'memory', ...options });
      await codeOf(cluster.propose('k', 0));
      await until(() => about(/such.*machine-0\.mjs/s, texts).length > 0);
    }
  });
  assert.is(about(/such.*machine-0\.mjs/s, shown).length, 1);
});

test.run();
