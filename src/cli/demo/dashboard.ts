/**
 * The demo's dashboard. Its buttons inject real faults under load: they kill a replica's workers, cut a link or
 * transfer a shard's leadership. It shows how many acknowledged commands are missing, which must always be zero.
 */

import type { Order } from '../../api/status/overview.ts';
import type { Cluster } from '../../index.ts';
import { extrasOf, watch } from '../../open/start-monitor.ts';
import { observeCluster } from '../../server/monitor/observe.ts';

/** The load generator's figures for the last second. */
export interface LoadFigures {
  p50: number | null;
  p99: number | null;
  lost: number;
}

const LISTEN = { host: '127.0.0.1', port: 0 };

/** Starts serving the dashboard page and resolves with its URL. The server stops when the cluster closes. */
export async function openDashboard(cluster: Cluster, figures: () => LoadFigures, directory: string): Promise<string> {
  const extras = extrasOf(cluster, directory);
  const unlinkedOf = (replica: number) => cluster.unlinkedOf(replica);
  const observe = () => observeCluster(cluster.status(), { ...extras(), ...figures() }, unlinkedOf);
  const source = { cluster: 'demo', kind: 'replica', self: 0, canBreak: true, observe } as const;
  await watch(cluster, LISTEN, source, { obey: (order) => obey(cluster, order) });
  return cluster.monitor?.url ?? '';
}

type Breakable = Pick<Cluster, 'status' | 'terminateWorker' | 'transferLeadership' | 'setLink'>;

export function obey(cluster: Breakable, order: Order): void {
  if (order.kind === 'transfer') cluster.transferLeadership(order.shard, order.node);
  else if (order.kind === 'cut' || order.kind === 'join')
    cluster.setLink(order.node, order.other, order.kind === 'join');
  else
    for (const { replica, worker } of cluster.status().workers)
      if (replica === order.node) cluster.terminateWorker(replica, worker);
}
