/** `topKeys`, `synod top --keys`, and the warnings about slow calls on real workers. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openClient } from '../../../src/client/index.ts';
import { queue } from '../../../src/client/recipes/index.ts';
import { kv, openCluster, openNode, type TopKeys } from '../../../src/index.ts';
import { SCAN_KEYS } from '../../../src/machine/kv/owner-sizes.ts';
import { codeOf } from '../../support/code-of.ts';
import { MachineModules, type UntypedMachine } from '../../support/machine-modules.ts';
import { freePorts } from '../../support/node-process.ts';
import { runCli } from '../../support/run-cli.ts';
import { during, names } from '../../support/top-keys.ts';
import { until } from '../../support/until.ts';

const test = suite('integration/calls/top-keys');

test('a cluster lists the busiest and the largest keys of its store, and its recipes', async () => {
  await using cluster = await openCluster({ durability: 'memory', replicas: 1, shards: 2 });
  const store = kv(cluster);
  await store.putMany(
    Array.from({ length: 3 * SCAN_KEYS }, (_, i) => [`k${i}`, i === 20_000 ? 'x'.repeat(5000) : 'x']),
  );
  await store.put('größe', 'x'.repeat(3000), { id: 'once' });
  await Promise.all([0, 60_000].map((delayMs) => queue(cluster, 'mail').add('x'.repeat(2000), { delayMs })));
  const step = () => Promise.all([store.get('k1'), store.get('k1'), store.get('k1'), store.put('k2', 'y')]);
  const { busiest, largest } = await during(cluster.topKeys({ limit: 3 }), step);
  assert.equal(names(busiest), ['store k1', 'store k2']);
  assert.equal([busiest[0].writesPerSecond, busiest[1].readsPerSecond], [0, 0]);
  assert.equal(names(largest), ['store k20000', 'queue mail', 'store größe']);
  assert.equal(largest[0], { type: 'store', key: 'k20000', shard: cluster.shardOf('k20000'), bytes: 5006, values: 1 });
  for (const options of [{ limit: 0 }, { limit: 101 }, { limt: 1 }, { timeout: '1s' }])
    assert.is(await codeOf(cluster.topKeys(options as never)), 'ERR_SYNOD_CONFIG');
  assert.is(await codeOf(cluster.topKeys({ signal: AbortSignal.abort() })), 'ERR_SYNOD_ABORTED');
});

/** Uses 150 ms of CPU time, however busy the host is. */
const COMPUTE = `const start = process.threadCpuUsage();
  for (let used = { user: 0, system: 0 }; used.user + used.system < 150_000; ) used = process.threadCpuUsage(start);`;
const TENANTS = `import { combineMachines, defineMachine } from '${new URL('../../../src/index.js', import.meta.url)}';
const tenant = defineMachine({ state: 'store',
  apply: { fill(state, { count }) { for (let i = 0; i < count; i++) state.put('v' + (1e5 + i), 1); } },
  query: { size: () => 0, report() { ${COMPUTE} } } });
export default combineMachines({ name: 'tenants', version: 1, transactions: 'partitioned', kinds: { o: tenant } });`;

test('a remote client and the command line list partitions, which the monitoring port never shows', async () => {
  using modules = new MachineModules();
  const machine = join(modules.root, 'tenants.mjs');
  writeFileSync(machine, TENANTS);
  const [peer, listen, monitor] = await freePorts(3);
  const warnings: string[] = [];
  await using node = await openNode({
    ...{ id: 1, members: `1@127.0.0.1:${peer}`, bootstrap: true, directory: modules.data, durability: 'fs', shards: 2 },
    ...{ machine, client: { listen }, monitorListen: monitor },
  });
  node.on('warning', (text) => warnings.push(text));
  await node.ready();
  const url = `http://127.0.0.1:${listen}`;
  await using client = openClient<UntypedMachine>({ url: [url, `http://localhost:${listen}`] });
  for (let i = 0; i < 20; i++) await client.propose(`{acme}o${10 + i}`, { type: 'fill', count: 1000 });
  const step = () =>
    Promise.all([
      client.propose('{zeta}oa', { type: 'fill', count: 1 }),
      client.propose('{zeta}ob', { type: 'fill', count: 1 }, { id: `${performance.now()}` }),
      client.read('{acme}o10', { type: 'size' }),
    ]);
  const cli = (flag: string) => runCli(['top', '--keys', '--url', url, flag]);
  const [lists, json, text] = await during(Promise.all([client.topKeys(), cli('--json'), cli('--limit=1')]), step);
  for (const { busiest, largest } of [lists, JSON.parse(json.stdout) as TopKeys]) {
    assert.equal(names(busiest), ['partition zeta', 'partition acme']);
    assert.equal(names(largest), ['partition acme', 'partition zeta']);
    assert.equal([largest[0].values, largest[0].bytes], [20_000, 20_000 * '{acme}{o10}v1000001'.length]);
  }
  assert.match(
    text.stdout,
    /^Busiest\nwrites\/s +reads\/s +shard +type +key\n.* 0 +\d +partition +zeta\n\nLargest\n.*\n.* 20,000 .*acme\n$/,
  );
  assert.is((await runCli(['top', '--limit', '3', '--url', url])).code, 2);

  await client.read('{acme}o10', { type: 'report' });
  await until(() =>
    warnings.some((text) =>
      /query\.report of the kind "o" held its worker for \d+ ms at the key "{acme}o10"/.test(text),
    ),
  );
  for (const path of ['keys', 'status', 'overview', 'metrics']) {
    const response = await fetch(`http://127.0.0.1:${monitor}/${path}`);
    assert.is(response.status === 404, path === 'keys');
    assert.not.match(await response.text(), /acme|zeta/);
  }
});

test('a raw machine that holds its worker is reported, and so is a bug in its query', async () => {
  using modules = new MachineModules();
  const machine = join(modules.root, 'raw.mjs');
  writeFileSync(
    machine,
    `export const createMachine = () => ({ query: (query) => query.missing.secret, snapshot: () => [], restore() {},
    apply() { ${COMPUTE} } });`,
  );
  await using cluster = await openCluster({ machine, durability: 'memory', replicas: 1, shards: 1 });
  const warnings: string[] = [];
  cluster.on('warning', (text) => warnings.push(text));
  await cluster.propose('k', Uint8Array.of(1));
  await until(() => warnings.some((text) => /^A call of the machine held its worker for \d+ ms\./.test(text)));
  const error = await cluster.read('k', Uint8Array.of(1)).catch((refusal) => refusal);
  assert.not.match(error.message, 'secret');
  assert.match(String(error.cause), /TypeError.*'secret'/);
  await until(() => warnings.some((text) => /query threw what looks like a bug.*'secret'.*raw\.mjs/s.test(text)));
});

test.run();
