/** Releases 0.4 to 0.13 wrote these fixtures through stored-orders-main.ts. They must never be regenerated. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { queue } from '../../../src/client/recipes/index.ts';
import { type Cluster, kv, type Node, type Opened, openCluster, openNode, restore } from '../../../src/index.ts';
import { RedisListener } from '../../../src/server/resp/listener.ts';
import { RespServer } from '../../../src/server/resp/server.ts';
import { effort } from '../../support/effort.ts';
import { MachineModules, type UntypedMachine } from '../../support/machine-modules.ts';
import { freePorts } from '../../support/node-process.ts';
import { unpackFixture } from '../../support/stored-directory.ts';
import { until } from '../../support/until.ts';
import { askRedis, CUSTOMERS, type Kind, NEW_SHARDS, SHARDS, SWITCH_STEPS, writeOrders } from './stored-orders.ts';

const ENTRY = new URL('../../../src/index.js', import.meta.url).href;
const TOKYO_HOUR = 9;
const optionsFor = (folder: string, kind: Kind) => ({
  machine: writeOrders(folder, ENTRY, kind, 2),
  shards: SHARDS,
  timeoutMs: 120_000,
  spinUs: 0,
});

/** The commits of the releases 0.4 to 0.7 and 0.9 to 0.14. */
const RELEASES = '5b3e1354 7886abf8 d1b3956e fd9428e6 6128d894 9d2940ec 39b2e097 4250dadc afc8f294 343999b9'.split(' ');
const [RELEASE_04, ...WITH_RESHARDING] = RELEASES;
/** The releases from 0.9 on, whose stored logs have the date. */
const DATED = RELEASES.slice(RELEASES.indexOf('6128d894'));

type Handle = Opened<Cluster | Node, UntypedMachine>;

/** The age of a dated fixture counts as downtime, and has outlasted the delay of one job. */
async function assertQueue(handle: Handle, isDated: boolean): Promise<void> {
  const jobs = queue<string>(handle, 'mail');
  for (const id of ['done', 'first']) await jobs.add(id, { id });
  assert.equal([await jobs.status(), await jobs.delayed()], [{ waiting: 3, taken: 0, failed: 1 }, isDated ? 0 : 1]);
  const due = ['first', 'second', ...(isDated ? ['delayed'] : [])];
  const stop = new AbortController();
  const seen: string[] = [];
  const work = async ({ value }: { value: string }): Promise<void> => {
    if (seen.push(value) === due.length) stop.abort();
  };
  await jobs.process(work, { signal: stop.signal });
  for await (const { error } of jobs.failed()) seen.push(error);
  assert.equal(seen, [...due, 'no such address']);
}

async function assertWhole(handle: Handle, commit: string): Promise<void> {
  for (const key of CUSTOMERS) {
    assert.is(await handle.propose(key, { euros: 5, timer: 'soon', afterMs: 1 }, { id: 'before' }), 5);
    assert.is(await handle.propose(key, { euros: 2, timer: 'late', afterMs: 3000 }, { id: 'after' }), 700);
    await until(async () => (await handle.read(key, null)).fired.length > 1);
    const fired = ['soon', 'late'].map((name) => [name, TOKYO_HOUR]);
    assert.equal(await handle.read(key, null), { sum: 700, fired, hour: TOKYO_HOUR });
  }
  assert.is(await kv(handle).increment('count', 1, { id: 'before' }), 1);
  assert.is(await kv(handle).increment('count', 1, { id: 'after' }), 2);
  const lines = ['GET place', 'SELECT 1', 'GET place', 'SELECT 15', 'GET place', 'PERSIST place'];
  const replies = await askRedis({ RespServer, RedisListener }, handle, ...lines);
  assert.is(replies.replaceAll('\r\n', ' '), '$4 zero +OK $3 one +OK $4 last :1 +OK ');
  if (commit !== RELEASE_04) await assertQueue(handle, DATED.includes(commit));
}

/** Opens three stored nodes, checks their data, and passes the first to `check`. */
async function openNodes(name: string, commit: string, change: object, check?: (node: Handle) => Promise<void>) {
  using scratch = new MachineModules();
  unpackFixture(`orders-${name}-${commit}.br`, scratch.data);
  const members = (await freePorts(3)).map((port, index) => ({ id: index + 1, host: '127.0.0.1', port }));
  const options = { ...optionsFor(scratch.root, 'store'), members, ...change };
  const nodes = await Promise.all(
    members.map(({ id }) => openNode<UntypedMachine>({ ...options, id, directory: join(scratch.data, `${id}`) })),
  );
  try {
    await assertWhole(nodes[0], commit);
    for (const node of nodes) {
      assert.is(node.status().shards.length, options.shards);
      for (const key of CUSTOMERS) assert.is((await node.read(key, null)).sum, 700);
    }
    await check?.(nodes[0]);
    const files = readdirSync(scratch.data, { recursive: true }) as string[];
    assert.is(files.filter((path) => path.endsWith('.snap')).join(), '', 'jest -u would delete these');
  } finally {
    await Promise.all(nodes.map((node) => node.close()));
  }
}

const test = suite('data stored by releases 0.4 to 0.13');
const more = effort(test.skip, test);

for (const end of ['closed', 'killed']) {
  for (const commit of RELEASES) {
    more(
      `a cluster of ${commit} that was ${end} opens with its state, ids, timers, time zone and Redis databases`,
      async () => {
        using scratch = new MachineModules();
        unpackFixture(`orders-cluster-${end}-${commit}.br`, scratch.data);
        await using cluster = await openCluster<UntypedMachine>({
          ...optionsFor(scratch.root, 'plain'),
          directory: scratch.data,
        });
        await assertWhole(cluster, commit);
      },
    );

    const story = commit === RELEASES.at(-1) && end === 'killed' ? test : more;
    story(`nodes of ${commit} that were ${end} open whole`, () => openNodes(`nodes-${end}`, commit, {}));

    more(`a backup of a node of ${commit} that was ${end} restores whole`, async () => {
      using scratch = new MachineModules();
      unpackFixture(`orders-backup-${end}-${commit}.br`, scratch.root);
      await restore(join(scratch.root, 'orders.synod'), scratch.data);
      const options = optionsFor(scratch.root, 'store');
      await using cluster = await openCluster<UntypedMachine>({ ...options, directory: scratch.data, replicas: 1 });
      await assertWhole(cluster, commit);
    });
  }
}

for (const commit of WITH_RESHARDING) {
  for (const end of ['closed', 'killed']) {
    more(`nodes of ${commit} that were resharded and then ${end} open whole, with their later writes`, () =>
      openNodes(`resharded-${end}`, commit, { shards: NEW_SHARDS }, async (node) => {
        for (const key of CUSTOMERS) assert.is((await kv(node).get(key))?.value, 'resharded');
      }),
    );
  }

  for (const step of SWITCH_STEPS) {
    more(`nodes complete a switch of ${commit} that was interrupted at the step ${step}`, () =>
      openNodes(`switch-${step}`, commit, { shards: NEW_SHARDS, reshard: true }),
    );
  }

  more(`nodes abandon a switch that one had prepared under ${commit} if the request is removed`, () =>
    openNodes('switch-one-prepared', commit, {}),
  );
}

test.run();
