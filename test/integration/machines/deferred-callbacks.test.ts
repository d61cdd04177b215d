/** The callbacks that a machine defers, as loggers do. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Machine, openCluster, openNode } from '../../../src/index.ts';
import { freePorts } from '../../support/node-process.ts';
import { until } from '../../support/until.ts';

const test = suite('integration/machines/deferred-callbacks');
const synod = new URL('../../../src/index.js', import.meta.url);
type Anything = Machine<unknown, unknown, unknown>;

function scene(definition: string) {
  const home = mkdtempSync(join(tmpdir(), 'synod-deferred-'));
  const [machine, file] = [join(home, 'machine.mjs'), join(home, 'lines')];
  const source = `import fs from 'node:fs';
    import { defineMachine } from '${synod}';
    const file = ${JSON.stringify(file)};
    let log;
    export default defineMachine({ ${definition} });`;
  writeFileSync(machine, source);
  const warnings: string[] = [];
  const warn = (_fields: object, text: string): void => void warnings.push(text);
  return {
    options: {
      machine,
      directory: join(home, 'data'),
      shards: 1,
      logger: { debug() {}, info() {}, warn, error: warn },
    },
    lines: () => readFileSync(file, 'utf8'),
    hasWarned: (part: string) => warnings.some((text) => text.includes(part)),
    [Symbol.dispose]: () => rmSync(home, { recursive: true }),
  };
}

type Options = ReturnType<typeof scene>['options'];
const HOSTS = {
  cluster: (options: Options) => openCluster<Anything>({ ...options, replicas: 1 }),
  node: async (options: Options) =>
    openNode<Anything>({ ...options, id: 1, members: `1@127.0.0.1:${(await freePorts(1))[0]}`, bootstrap: true }),
};

for (const [host, open] of Object.entries(HOSTS)) {
  test(`in a ${host}, every line is written, and a callback neither reaches its command nor ends the worker`, async () => {
    using site = scene(`state: 'store', query: (state) => state.get('n'), onTimer() {},
      apply(state, n, context) {
        state.put('n', n);
        if (n === 0) process.on('exit', () => fs.appendFileSync(file, 'exit'));
        (log ??= fs.createWriteStream(file, { flags: 'a' })).write(n + ' ');
        setImmediate(() => state.put('n', -1));
        process.nextTick(() => context.key);
        setTimeout(context.setTimer, 1, 'late', 1);
        Promise.reject(new Error('unheard'));
      }`);
    const numbers = Array.from({ length: 50 }, (_, n) => n);
    {
      await using handle = await open(site.options);
      await handle.propose('a', 0);
      await until(() =>
        ['The state can only', 'context.key can only', 'Timers can only', 'unheard'].every(site.hasWarned),
      );
      assert.is(await handle.read('a', null), 0);
      await Promise.all(numbers.slice(1).map((n) => handle.propose('a', n)));
    }
    assert.is(site.lines(), `${numbers.join(' ')} exit`);
  });
}

test('a plain state that a callback changes after its last command is reported', async () => {
  using site = scene(`init: () => ({ n: 0 }), query: (state) => state.n,
    apply: (state) => void setInterval(() => (state.n += 1), 1)`);
  await using cluster = await HOSTS.cluster(site.options);
  await cluster.propose('a', 0);
  await until(async () => (await cluster.read('a', null)) !== 0 && site.hasWarned('has changed outside apply'));
});

test.run();
