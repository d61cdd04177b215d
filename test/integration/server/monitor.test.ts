/** Tests the monitor endpoint of a real cluster: it reports events, and closes with the handle. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { DashboardView, Overview } from '../../../src/api/status/overview.ts';
import { kv, openCluster, openNode } from '../../../src/index.ts';
import { effort } from '../../support/effort.ts';
import { freePorts } from '../../support/node-process.ts';
import { until } from '../../support/until.ts';

const SMALL = { durability: 'memory', shards: 2, workers: 1, memoryLogBytes: 2 ** 25, monitorListen: 0 } as const;

const test = suite('integration/server/monitor');
const more = effort(test.skip, test);

/** Polls the dashboard's data until the overview satisfies `fits`. */
async function newsUntil(url: string, fits: (overview: Overview) => boolean): Promise<Overview> {
  let now: Overview | undefined;
  await until(async () => {
    ({ now } = (await (await fetch(`${url}/view`)).json()) as DashboardView);
    return fits(now);
  });
  return now as Overview;
}

async function checkMetrics(url: string): Promise<void> {
  const metrics = await (await fetch(`${url}/metrics`)).text();
  const withoutHelp = metrics.match(/(?<!^# HELP .*\n)^# TYPE (?:synod|process)_.*$/gm);
  assert.equal(withoutHelp, null, 'every metric has a line of help');
  const series: string[] = metrics.match(/^[a-z].*(?= \S+$)/gm) ?? [];
  assert.equal(
    series.filter((one, at) => series.indexOf(one) !== at),
    [],
    'no series comes twice',
  );
}

test('the overview reports commands, a crashed worker and the recovery', async () => {
  const cluster = await openCluster(SMALL);
  const url = cluster.monitor?.url as string;
  try {
    assert.is((await fetch(`${url}/readyz`)).status, 200);
    await checkMetrics(url);
    for (let index = 0; index < 10; index += 1) await cluster.propose(`k${index}`, kv.put(`k${index}`, 'x'));
    const calm = await newsUntil(url, ({ acknowledged }) => acknowledged >= 10);
    assert.equal([calm.title, calm.kind, calm.nodes.length, calm.durable], ['Serving', 'replica', 3, false]);
    assert.is(calm.stages?.length, 5);
    const restarted = newsUntil(url, ({ events }) =>
      events.some(({ text }) => /replica 1: a worker restarted/.test(text)),
    );
    cluster.terminateWorker(1, 0);
    assert.is((await restarted).nodes[1]?.restarts, 1);
  } finally {
    await cluster.close();
  }
  const failure = await fetch(`${url}/healthz`).catch((error: Error) => error);
  assert.instance(failure, Error);
});

more('a cut link is reported, commands continue, and the link can be restored', async () => {
  const cluster = await openCluster(SMALL);
  const url = cluster.monitor?.url as string;
  try {
    cluster.setLink(0, 1, false);
    const cut = await newsUntil(url, ({ problems }) => problems.length > 0);
    assert.is(cut.problems[0]?.what, 'replica 0 has no link to replica 1');
    for (let index = 0; index < 20; index += 1) await cluster.propose(`k${index}`, kv.put(`k${index}`, 'x'));
    cluster.setLink(0, 1, true);
    assert.is((await newsUntil(url, ({ level }) => level === 'ok')).title, 'Serving');
  } finally {
    await cluster.close();
  }
});

more('each node shows the status that its peers reported', async () => {
  const ports = await freePorts(3);
  const members = ports.map((port, index) => ({ id: index + 1, host: '127.0.0.1', port }));
  const common = {
    members,
    durability: 'memory',
    shards: 2,
    workers: 1,
    memoryLogBytes: 2 ** 25,
    transport: 'tcp',
  } as const;
  const nodes = await Promise.all(
    members.map(({ id }) => openNode({ ...common, id, bootstrap: true, monitorListen: id === 3 ? 'off' : 0 })),
  );
  const [first, second] = nodes.map(({ monitor }) => monitor?.url);
  try {
    const seen = await newsUntil(first as string, (overview) => overview.nodes.every(({ isHeard }) => isHeard));
    assert.equal(
      seen.nodes.map(({ name, state, address, url }) => [name, state, address, url]),
      members.map(({ id, port }) => [`node ${id}`, 'up', `127.0.0.1:${port}`, id === 2 ? `${second}/` : null]),
    );
    assert.ok(seen.nodes.every(({ behind, flushMs }) => behind !== null && flushMs !== null));
    await checkMetrics(first as string);
    await nodes[2]?.close();
    const alone = await newsUntil(first as string, ({ problems }) => problems[0]?.what === 'node 3 is down');
    assert.is(alone.title, 'Serving without node 3');
  } finally {
    await Promise.all(nodes.map((node) => node.close()));
  }
});

more('an address in use fails the start with an error that names the setting', async () => {
  const first = await openCluster(SMALL);
  try {
    const taken = Number(new URL(first.monitor?.url as string).port);
    const error = await openCluster({ ...SMALL, monitorListen: taken }).then(
      () => undefined,
      (reason: Error & { code: string }) => reason,
    );
    assert.is(error?.code, 'ERR_SYNOD_LISTEN');
    assert.match(error?.message ?? '', /^monitorListen: /);
  } finally {
    await first.close();
  }
});

test.run();
