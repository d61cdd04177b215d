/** Attaches health monitoring to a handle, and opens the monitor's server if `monitorListen` is set. */

import { combineStatuses } from '../api/status/credential-status.ts';
import type { Sample } from '../api/status/prometheus.ts';
import type { NodeShardStatus, ShardStatus } from '../api/status/status.ts';
import { MEMBERS_MAX } from '../base/limits.ts';
import { type Address, type Config, formatAddress, isLoopback, type NodeConfig } from '../config/index.ts';
import { HERE } from '../coordinator/peers.ts';
import type { Cluster } from '../handles/cluster.ts';
import type { Node } from '../handles/node.ts';
import { CallMeter } from '../server/monitor/call-meter.ts';
import { Monitor, type MonitorSource } from '../server/monitor/monitor.ts';
import {
  describeCredentials,
  type Extras,
  type MemberCredentials,
  observeCluster,
  observeNode,
} from '../server/monitor/observe.ts';
import { PeerStatusExchange, type Slots } from '../server/monitor/peer-status.ts';
import { MonitorServer, type MonitorServerOptions, overviewSamples, watchFreeSpace } from '../server/monitor/server.ts';

export async function startClusterMonitor(cluster: Cluster, config: Config): Promise<void> {
  const extras = extrasOf(cluster, config.directory);
  const observe = () => observeCluster(cluster.status(), extras(), (replica) => cluster.unlinkedOf(replica));
  await watch(cluster, config.monitorListen, {
    cluster: 'cluster',
    kind: 'replica',
    self: 0,
    canBreak: false,
    observe,
  });
}

export async function startNodeMonitor(node: Node, config: NodeConfig): Promise<void> {
  const extras = extrasOf(node, config.directory);
  const credentials = (): MemberCredentials =>
    describeCredentials(combineStatuses([node.peers.credentials, node.endpoint?.credentials]));
  const exchange = startStatusExchange(node, credentials, extras);
  const observe = () => {
    const status = node.status();
    const { entries } = node.peers.members;
    const ids = entries.map(({ id }) => id);
    const heard = exchange.reports();
    const reports = entries.map(({ place }) => heard[place]);
    const own = { behind: exchange.behind, ...credentials() };
    exchange.requestReports(status);
    const seen = observeNode(status, ids, reports, own, extras(), exchange);
    const nodes = seen.nodes.map((row, at) => {
      const clockOffsetMs = ids[at] === config.id ? 0 : node.peers.clocks.offsetMs(entries[at].place);
      const address = formatAddress(entries[at] as Address);
      return { ...row, address, ...(clockOffsetMs !== undefined && { clockOffsetMs }) };
    });
    const isInstallRefused = node.rollout?.install?.refusal !== undefined;
    return { ...seen, nodes, isInstallRefused, abandonedReshards: node.rolling?.abandonedAttempts ?? 0 };
  };
  const source: MonitorSource = {
    ...{ cluster: config.cluster, kind: 'node', canBreak: false, observe },
    get self() {
      const at = node.peers.members.entries.findIndex(({ id }) => id === config.id);
      return Math.max(0, at);
    },
  };
  // The monitor's server also exports the metrics of the client endpoint, because Prometheus scrapes only the monitor.
  const ownMetrics = node.clientUrl === undefined ? undefined : () => node.endpoint?.metrics() ?? '';
  await watch(node, config.monitorListen, source, { ownMetrics }, () => {
    const linked = node.links.flatMap((link) => (link.state === 'up' ? [link.node] : []));
    return exchange.refresh(
      node.peers.members.entries.flatMap(({ id, place }) => (linked.includes(id) ? [place] : [])),
    );
  });
}

/**
 * Sets up the exchange of status reports with the other nodes. Every node answers its peers' status requests, even if
 * it has no monitor itself.
 */
function startStatusExchange(
  node: Node,
  credentials: () => MemberCredentials,
  extras: () => Extras,
): PeerStatusExchange {
  const self = node.coordinator.topology.hosted[0];
  const hostOf = (member: number): string =>
    node.peers.members.entries.find(({ place }) => place === member)?.host ?? '';
  const exchange = new PeerStatusExchange({
    members: MEMBERS_MAX,
    self,
    status: () => node.status(),
    credentials,
    slots: () => slotsOf(node),
    calls: () => extras().calls,
    free: () => extras().free,
    monitorPort: () => portFor(hostOf(self), node.monitor?.url),
    urlOf: (member, port) => `http://${formatAddress({ host: hostOf(member), port })}/`,
    send: (member, message) => node.peers.sendAt(member, message),
    now: () => performance.now(),
  });
  node.onPeerStatus = ({ memberIndex }, message) => exchange.take(memberIndex, message);
  node.on('link', (link) => {
    for (const { id, place } of node.peers.members.entries) if (id === link.node) exchange.onLink(place, id);
  });
  return exchange;
}

function slotsOf({ coordinator: { calls, config } }: Node): Slots {
  const slots = { chosen: 0, applied: 0, behind: 0 };
  for (let shard = 0; shard < config.shards; shard++) {
    const { commit, applied, slotsBehind } = calls.router.statusOf(shard, HERE);
    slots.chosen += commit;
    slots.applied += applied;
    slots.behind += slotsBehind;
  }
  return slots;
}

/**
 * Returns the port of this node's monitor, which is advertised to the other nodes. Returns 0 if there is no monitor, or
 * if it listens only on loopback while this node's member address `host` is not a loopback address.
 */
function portFor(host: string, url: string | undefined): number {
  if (url === undefined) return 0;
  const { hostname, port } = new URL(url);
  return isLoopback(hostname.replace(/^\[(.*)\]$/, '$1')) && !isLoopback(host) ? 0 : Number(port);
}

/**
 * Registers health metrics for the cluster or node, and starts the monitor's HTTP server unless `listen` is 'off'. The
 * server closes when the cluster or node closes. `askPeers` fetches the reports for an assessment on demand.
 */
export async function watch(
  handle: Cluster | Node,
  listen: Address | 'off',
  source: MonitorSource,
  more: Pick<MonitorServerOptions, 'obey' | 'ownMetrics'> = {},
  askPeers?: () => Promise<void>,
): Promise<void> {
  // If no monitor server runs, nothing assesses health periodically. This monitor then assesses it on demand, whenever
  // the application's metrics registry is scraped or a client asks for the overview.
  const onDemand = new Monitor(source, Date.now());
  const shards = (): (ShardStatus | NodeShardStatus)[] => handle.status().shards;
  // A replayed log alone does not show that this process has served.
  let hasHadLeader = shards().some(({ leader }) => leader >= (source.kind === 'node' ? 1 : 0));
  handle.once('leader', () => {
    hasHadLeader = true;
  });
  handle.assess = async () => {
    await askPeers?.();
    const replicas = shards().flatMap((shard): { commitWatermark: number }[] =>
      'replicas' in shard ? shard.replicas : [shard],
    );
    if (hasHadLeader && replicas.some(({ commitWatermark }) => commitWatermark > 0)) onDemand.markServed();
    return onDemand.look(Date.now());
  };
  handle.healthSamples = () => [
    ...overviewSamples(handle.monitor?.overview ?? onDemand.look(Date.now())),
    ...refusalSamples(handle),
  ];
  if (listen === 'off') return;
  const server = await MonitorServer.open({ source, target: handle, listen, ...more });
  handle.monitor = server;
  for (const event of ['leader', 'down', 'restart', 'stopped'] as const)
    handle.on(event, () => server.scheduleEarlyUpdate());
}

/** Returns the counters of the requests that a node's client endpoint has rejected. */
function refusalSamples(handle: Cluster | Node): Sample[] {
  const samples = 'endpoint' in handle ? handle.endpoint?.samples() : undefined;
  return samples?.filter(({ name }) => name === 'synod_endpoint_refusals_total') ?? [];
}

export function extrasOf(handle: Cluster | Node, directory: string | undefined): () => Extras {
  const free = watchFreeSpace(directory);
  const meter = new CallMeter({
    counts: () => handle.coordinator.callStatus(),
    takeLatencies: () => handle.coordinator.calls.tracer.latencies(),
    isClosed: () => handle.coordinator.calls.isClosing,
  });
  return () => ({ ...meter.read(), lost: null, free: free() });
}
