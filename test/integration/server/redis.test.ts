/** Redis clients against real nodes. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { Redis } from 'ioredis';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv, type NodeOptions, openNode } from '../../../src/index.ts';
import { digestOf } from '../../../src/server/auth.ts';
import { COUNTER_MACHINE } from '../../support/counter-path.ts';
import { effort } from '../../support/effort.ts';
import { freePorts } from '../../support/node-process.ts';
import { commandLine, exchange, HAS_REDIS, pipeline, startRedis } from '../../support/redis-endpoint.ts';
import { until } from '../../support/until.ts';

const test = suite('integration/server/redis');
const more = effort(test.skip, test);
const withRedis = HAS_REDIS ? test : test.skip;
const DAY_MS = 86_400_000;
const INCREMENTS = effort(300, 2000);

async function openNodes(count: number, options: (directory: string) => NodeOptions = () => ({})) {
  const directory = mkdtempSync(join(tmpdir(), 'synod-redis-'));
  const members = (await freePorts(count)).map((port, i) => `${i + 1}@127.0.0.1:${port}`);
  const common = { members, shards: 2, workers: 1, bootstrap: true, resp: { listen: 0 }, ...options(directory) };
  const nodes = await Promise.all(
    members.map((_, i) => openNode({ ...common, id: i + 1, directory: join(directory, `${i}`) })),
  );
  await Promise.all(nodes.map((node) => node.ready()));
  const clients = nodes.map((node) => new Redis(node.respUrl as string, { lazyConnect: true, retryStrategy: null }));
  const close = async (): Promise<void> => {
    for (const client of clients) client.disconnect();
    await Promise.all(nodes.map((node) => node.close()));
    rmSync(directory, { recursive: true, force: true });
  };
  return { nodes, clients, directory, close };
}

test('pipelines keep their order on every node, share keys with the store, and survive a shutdown', async () => {
  const { nodes, clients, close } = await openNodes(3);
  try {
    await Promise.all(
      clients.map(async (client, n) => {
        const replies: Promise<unknown>[] = [];
        const expected: unknown[] = [];
        for (let i = 1; i <= 100; i++) {
          replies.push(client.get(`own${n}`), client.set(`own${n}`, i), client.mget(`own${n}`, 'missing'));
          expected.push(i === 1 ? null : `${i - 1}`, 'OK', [`${i}`, null]);
        }
        assert.equal(await Promise.all(replies), expected);
        await Promise.all(Array.from({ length: INCREMENTS }, () => client.incr('counter')));
      }),
    );
    assert.is((await kv(nodes[0]).get('counter'))?.value, `${3 * INCREMENTS}`);
    await kv(nodes[1]).put('{é}ü', 'from the store');
    assert.is(await clients[2].get('{é}ü'), 'from the store');
    // These replies exceed the size limit of one query.
    const large = 'x'.repeat(60_000);
    await clients[0].set('large', large);
    const reads = await clients[0].pipeline(Array.from({ length: 40 }, () => ['get', 'large'])).exec();
    assert.equal(
      reads?.map(([error, value]) => error ?? value === large),
      new Array(40).fill(true),
    );
    assert.ok((await clients[0].mget(new Array(40).fill('large'))).every((value) => value === large));
    const sizes = Array.from({ length: 20 }, async (_, i) => {
      await clients[1].set(`{l}${i}`, large);
      return clients[1].eval("return redis.call('STRLEN', KEYS[1])", 1, `{l}${i}`);
    });
    assert.equal(await Promise.all(sizes), new Array(20).fill(large.length));
    await clients[0].set('brief', '1', 'PX', 50);
    await until(async () => (await clients[1].exists('brief')) === 0);

    // Every increment that the closing node applies must be acknowledged, or be reported as unknown.
    const calls = Array.from({ length: effort(1500, 5000) }, () => clients[0].incr('closing').then(() => 'OK', String));
    await calls[0];
    await nodes[0].close();
    const outcomes = await Promise.all(calls);
    const applied = Number(await clients[1].get('closing'));
    const acknowledged = outcomes.filter((outcome) => outcome === 'OK').length;
    const unknown = outcomes.filter((outcome) => outcome.includes('UNKNOWN')).length;
    assert.ok(acknowledged <= applied && applied <= acknowledged + unknown, `${acknowledged} ${unknown} ${applied}`);
  } finally {
    await close();
  }
});

more("the commands work beside a user's machine, and a token that leaves the access file is cut off", async () => {
  const entry = (token: string): string => `app: { role: write, token: 'sha256:${digestOf(token)}' }`;
  const { clients, directory, close } = await openNodes(1, (place) => {
    writeFileSync(join(place, 'access.yaml'), entry('secret'));
    return { machine: COUNTER_MACHINE, client: { access: join(place, 'access.yaml') } };
  });
  const [client] = clients;
  try {
    client.options.password = 'secret';
    client.on('error', () => {});
    assert.equal([await client.set('a', '1'), await client.append('a', '2'), await client.get('a')], ['OK', 2, '12']);
    assert.equal(await client.keys('*'), ['a']);
    writeFileSync(join(directory, 'access.yaml'), `${entry('another')}\n`);
    await until(() => client.status === 'end');
  } finally {
    await close();
  }
});

withRedis('seeded absolute expiry times on a new shard get the same replies as from redis-server', async () => {
  const shards = effort(8, 32);
  const { nodes, close } = await openNodes(1, () => ({ shards }));
  const { port, stop } = await startRedis();
  const tags = new Map(Array.from({ length: 1000 }, (_, i) => [nodes[0].shardOf(`{${i}}`), `{${i}}`]));
  const forms =
    `SET k 1 EXAT S|SET k 1 PXAT M|SET k 1 EX 432000|EXPIREAT k S|PEXPIREAT k M GT|EXPIREAT k S LT|GETEX k EXAT S|
EXPIRE k 216000 GT|EXPIRE k 302400 LT|TTL k|TTL k|COPY k k REPLACE|EXISTS k`.split(/\|\n?/);
  const lines = fc.array(fc.tuple(commandLine(forms), fc.constantFrom(1, 2, 4, 6)), { minLength: 8, maxLength: 12 });
  const start = Math.floor(Date.now() / 1000) * 1000;
  // Times to live are compared in hours. A repeated relative time depends on the clock, so each gets its own.
  const inHours = (replies: string) => replies.replace(/^:(\d{4,})/gm, (_, s) => `:${Math.round(s / 3600)} h`);
  try {
    for (const [shard, drawn] of (await fc.sample(lines, { seed: 1, numRuns: shards })).entries()) {
      const script = ['EVAL', "return redis.call('TTL', KEYS[1])", '1', `${tags.get(shard)}a`];
      const commands = [['SET a 1 EXAT S', 3] as const, ['TTL a', 0] as const, ...drawn].map(([line, days], i) =>
        line
          .replace(/ S\b/, ` ${(start + days * DAY_MS) / 1000}`)
          .replace(/ M\b/, ` ${start + days * DAY_MS}`)
          .replace(/ (216000|302400) /, (_, seconds) => ` ${Number(seconds) + 3600 * i} `)
          .replace(/ (?=[abc])/g, ` ${tags.get(shard)}`),
      );
      const input = pipeline(...(shard % 2 === 0 ? commands : ['MULTI', ...commands, 'EXEC']), script);
      const ours = await exchange(Number(new URL(nodes[0].respUrl as string).port), input);
      assert.fixture(inHours(ours), inHours(await exchange(port, input)), commands.join('\n'));
    }
  } finally {
    stop();
    await close();
  }
});

more("the store's first write to a shard can read its expiry date back", async () => {
  const { nodes, close } = await openNodes(1);
  try {
    const store = kv(nodes[0]);
    await store.put('first', 'v', { expiresAt: Date.now() + DAY_MS });
    assert.is(Math.round(((await store.ttl('first')) as number) / DAY_MS), 1);
  } finally {
    await close();
  }
});

more('a clean stop lets running scripts commit', async () => {
  const { nodes, clients, close } = await openNodes(1);
  try {
    const count = "return redis.call('INCR', KEYS[1])";
    await clients[0].eval(count, 1, 'n');
    const requests = () => /^synod_resp_requests_total (\d+)/m.exec(nodes[0].endpoint?.metrics() ?? '')?.[1];
    const before = requests();
    const call = clients[0].eval(`for i = 1, 2e6 do end ${count}`, 1, 'n');
    while (requests() === before) await new Promise(setImmediate);
    await nodes[0].close();
    assert.is(await call, 2);
  } finally {
    await close();
  }
});

test.run();
