import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Overview } from '../../../../src/api/status/overview.ts';
import { MonitorServer, overviewSamples, watchFreeSpace } from '../../../../src/server/monitor/server.ts';
import type { ServedHandle } from '../../../../src/server/served-handle.ts';
import { SCENES, watchScene } from '../../../support/monitor-scenes.ts';
import { until } from '../../../support/until.ts';

const target = { status: () => ({ shards: [] }), metrics: () => '' } as unknown as ServedHandle;

const test = suite('server/monitor/server');

test('a change triggers an early update, and a burst of changes triggers only one', async () => {
  let looks = 0;
  const observe = () => {
    looks += 1;
    const measured = { p50: null, p99: null, stages: null, device: 'fs', durable: true, lost: null };
    return { nodes: [], leaders: '0', commands: looks, ...measured };
  };
  const source = { cluster: 'c', kind: 'node', self: 0, canBreak: false, observe } as const;
  const server = await MonitorServer.open({ source, target, listen: { host: '127.0.0.1', port: 0 } });
  try {
    assert.is(looks, 1);
    server.scheduleEarlyUpdate();
    server.scheduleEarlyUpdate();
    await until(() => looks > 1);
    assert.is(looks, 2);
    assert.is(server.overview?.acknowledged, 2);
  } finally {
    await server.close(0);
  }
});

test('free space is reported once it is known, and is null without a directory', async () => {
  const free = watchFreeSpace('.');
  assert.is(free(), null);
  await until(() => free() !== null);
  assert.ok((free() as number) > 0);
  assert.is(watchFreeSpace(undefined)(), null);
});

const told = (overview: Overview | undefined): Record<string, number> =>
  Object.fromEntries(overviewSamples(overview as Overview).map(({ name, value }) => [name, value]));

test('the metrics of a node without a quorum report that, with its disk space and lag', () => {
  const found = told(watchScene(SCENES['no-quorum'] ?? {}, Date.now()).overview);
  assert.equal([found['synod_cluster_level'], found['synod_cluster_voting'], found['synod_cluster_needed']], [3, 1, 2]);
  assert.equal([found['synod_calls_p50_seconds'], found['synod_node_disk_free_bytes']], [0.0014, 212e9]);
  assert.not.ok('synod_node_certificate_end_seconds' in found);
});

test('an in-process cluster exports its disk space, and the lag of its slowest replica', () => {
  const { overview } = watchScene({}, Date.now());
  const nodes = (overview as Overview).nodes.map((node, at) => ({ ...node, free: 5, behind: at === 1 ? 9 : at }));
  const found = told({ ...(overview as Overview), kind: 'replica', p99: null, nodes });
  assert.equal([found['synod_node_disk_free_bytes'], found['synod_node_behind_slots']], [5, 9]);
  assert.not.ok('synod_calls_p99_seconds' in found);
});

test.run();
