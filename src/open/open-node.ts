/**
 * `openNode` validates the options, locks the directory, and starts the group workers and the transport worker. It does
 * not wait for the other nodes, unless it must reshard with them. If a step fails, everything started so far is released.
 */

import { MEMBERS_MAX } from '../base/limits.ts';
import {
  disposableWarning,
  elsewhereIn,
  formatAddress,
  hiddenWarning,
  movedWarning,
  type NodeConfig,
  type NodeOptions,
  pinNodePaths,
  validateNodeOptions,
  withClusterLimit,
} from '../config/index.ts';
import { StampExchange } from '../coordinator/identity/stamp-exchange.ts';
import { initialEpochStatus } from '../coordinator/membership/announcements.ts';
import { aboutCluster, MembershipChanges, othersOf } from '../coordinator/membership/changes.ts';
import type { ReshardReport } from '../coordinator/membership/description.ts';
import { FeatureNegotiation } from '../coordinator/membership/feature-negotiation.ts';
import { joinCluster, storedExclusions } from '../coordinator/membership/join.ts';
import { MemberTable } from '../coordinator/membership/member-table.ts';
import { type MachineDeployment, prepareMachine } from '../coordinator/rollout/machine-deployment.ts';
import { TransportSupervisor } from '../coordinator/workers/supervisor.ts';
import { hostingOf, workersAsked } from '../coordinator/workers/topology.ts';
import { WorkerDataFactory } from '../coordinator/workers/worker-data.ts';
import { Node, type NodeParts } from '../engine/node.ts';
import { awaitDirectory, compileEarly, openHandle, openWorkers } from '../engine/open.ts';
import { reshardNode, type StartSource } from '../engine/resharding/reshard-node.ts';
import { SourceNode } from '../engine/resharding/source-node.ts';
import { type Opened, typedHandle } from '../engine/typed-handle.ts';
import { refuseOpenInWorker } from '../machine/import-cycle.ts';
import { definitionOf } from '../machine/load.ts';
import { firstMembers } from '../paxos/member-set.ts';
import { moduleUrl } from '../platform/module-url.ts';
import { openNodeEndpoint } from '../server/open.ts';
import { loadNodeTls, tlsFilesOf } from '../server/tls.ts';
import type { HeldDirectory } from '../storage/datadir/lock.ts';
import { openNodeDirectory, volatileNodeDirectory } from '../storage/datadir/node-directory.ts';
import type { JoinedCluster, OpenedNodeDirectory } from '../storage/datadir/node-metadata.ts';
import { replicaOfNode } from '../storage/datadir/replica-directories.ts';
import { createProber } from '../transport/connection/probe.ts';
import type { TransportData, TransportMessage } from '../transport/link/worker-protocol.ts';
import type { TlsCertificates } from '../transport/tls/certificates.ts';
import { startNodeMonitor } from './start-monitor.ts';
import { type StartProbes, withStartProbes } from './start-probes.ts';

/**
 * Opens one node of a cluster. It resolves once the node has recovered its logs and is listening. Use `node.ready()` to
 * wait for leaders. If `reshard` asks for a change, it first waits for every member, and moves the data.
 *
 * @typeParam M The type of a `defineMachine` machine, as in `openNode<typeof ledger>(…)`, which types commands and
 * replies.
 * @param options The node's settings. `id`, `members` and, unless the log is in memory, `directory` are required.
 * @throws {SynodError} `ERR_SYNOD_CONFIG`, `ERR_SYNOD_MACHINE_MODULE` or `ERR_SYNOD_TLS` if a setting, the machine or a
 * certificate is invalid.
 * @throws {SynodError} `ERR_SYNOD_DIRECTORY*`, `ERR_SYNOD_DURABILITY` or `ERR_SYNOD_LOG_DAMAGED` if the directory
 * cannot be used.
 * @throws {SynodError} `ERR_SYNOD_RESHARD` or `ERR_SYNOD_DISK_FULL` if a member cannot move its data. All keep the old count.
 * @throws {SynodError} `ERR_SYNOD_LISTEN` if an address is in use, or `ERR_SYNOD_WORKER_START` if a worker does not
 * start.
 * @example
 * const members = '1@127.0.0.1:7101,2@127.0.0.1:7102,3@127.0.0.1:7103';
 * const node = await openNode({ id: 1, members, directory: './node-1', bootstrap: true });
 * await node.ready();
 */
export async function openNode<M = unknown>(options: NodeOptions): Promise<Opened<Node, M>> {
  const config = pinNodePaths(validateNodeOptions(options));
  refuseOpenInWorker(config.machine);
  await awaitDirectory(config);
  const node = await withStartProbes(config.monitorListen, async (probes) => {
    const material = await loadNodeTls(config);
    const hasResharded = await reshardNode(config, {
      material,
      start: sourceStarter(material),
      show: (text) => probes.show(text),
    });
    probes.show('opening the data directory');
    // The default of `shards` is the directory's count, which an interrupted change may just have set.
    const current = hasResharded
      ? pinNodePaths(validateNodeOptions({ ...options, directory: config.directory }))
      : config;
    return startNode(current, material, probes);
  });
  return typedHandle(node, await definitionOf(config.machine)) as Opened<Node, M>;
}

function sourceStarter(material: TlsCertificates | undefined): StartSource {
  return async (given, machine, held, report) => {
    let config = given;
    const directory = await joinCluster(config, material, (joined) => {
      config = withClusterLimit(config, joined?.payloadBytesMax);
      return takeDirectory(config, joined, held);
    });
    return openHandle(
      directory,
      () => new SourceNode(nodeParts(config, directory, material, machine, report)),
      (node) => node.join(async () => undefined),
    );
  };
}

async function startNode(given: NodeConfig, material: TlsCertificates | undefined, probes: StartProbes): Promise<Node> {
  let config = given;
  if (config.compileEarly) compileEarly();
  const machine = await prepareMachine(config, true);
  const directory = await joinCluster(config, material, (joined) => {
    config = withClusterLimit(config, joined?.payloadBytesMax);
    return takeDirectory(config, joined);
  });
  return openHandle(
    directory,
    () => {
      const node = new Node(nodeParts(config, directory, material, machine));
      probes.follow(node);
      return node;
    },
    async (node) => {
      await node.join(() => openNodeEndpoint(node, config, (text) => node.warn(text)));
      void hiddenWarning(config).then((text) => text !== undefined && node.warn(text));
      const moved = movedWarning(config.members, node.status().members);
      if (moved !== undefined) node.warn(moved);
      const disposable = disposableWarning(config);
      if (disposable !== undefined) node.warn(disposable);
      await probes.close();
      await startNodeMonitor(node, config);
    },
  );
}

function takeDirectory(
  config: NodeConfig,
  joined: JoinedCluster | undefined,
  held?: HeldDirectory,
): OpenedNodeDirectory {
  const identity = {
    cluster: config.cluster,
    id: config.id,
    memberIds: config.members.map(({ id }) => id),
    shards: config.shards,
    workers: workersAsked(config),
    bootstrap: config.bootstrap,
    lostReplicas: config.lostReplicas,
    machine: config.machine,
    payloadBytesMax: config.payloadBytesMax,
    addresses: Object.fromEntries(config.members.map((member) => [member.id, formatAddress(member)])),
    joined,
  };
  if (config.directory === undefined || config.durability === 'memory') return volatileNodeDirectory(identity);
  return openNodeDirectory({ ...identity, directory: config.directory }, held);
}

/** `reshard` is given if the node is opened only to be resharded. */
function nodeParts(
  config: NodeConfig,
  directory: OpenedNodeDirectory,
  material: TlsCertificates | undefined,
  machine: MachineDeployment,
  reshard?: () => ReshardReport,
): NodeParts {
  const present = directory.members ?? firstMembers(config.members);
  const hosting = { ...hostingOf(config, directory.logs), preferredNodes: config.preferredNodes };
  const memberTable = new MemberTable(present, config.id, directory.place, hosting, directory.former);
  // The callbacks below need these two objects, which do not exist yet. The `Node` constructor creates both before any
  // of those callbacks runs.
  const late: { stamps?: StampExchange; members?: MembershipChanges } = {};
  const epochStatus = initialEpochStatus(present, directory, directory.announcedEpoch);
  const workerData = new WorkerDataFactory(config, memberTable.topology, {
    firstMembers: directory.isJoined ? [] : directory.memberIds,
    ...replicaOfNode(directory, () => late.stamps?.publish()),
    epochStatus: () => epochStatus,
  });
  workerData.machine = machine;
  const { memory } = workerData;
  // Resharding replaces the WALs, and the new ones would seem to be rolled back if they were compared with these ends.
  const parts = openWorkers(workerData, ([ends]) => directory.release(reshard === undefined ? ends : []));
  const features = new FeatureNegotiation(parts.routing, othersOf(present, config.id), directory);
  return {
    ...parts,
    features,
    config,
    memory,
    isUnverified: () => directory.isUnverified,
    isExcluded: () => late.stamps?.isExcluded === true,
    closeStamps: async () => late.stamps?.close(),
    makeTransport: (node) => {
      const stamps = new StampExchange(config.id, memberTable.topology.nodeIds, directory, node, memory.workers[0]);
      late.stamps = stamps;
      return new TransportSupervisor({
        entry: moduleUrl('workers/transport-worker'),
        sharedThread: parts.sharedThread,
        block: memory.transportBlock,
        linkStatus: memory.linkStatus,
        members: MEMBERS_MAX,
        startTimeoutMs: config.startTimeoutMs,
        startupData: () => ({
          ...transportData(config, workerData, directory, memberTable, reshard?.()),
          stamps: stamps.own,
        }),
        onMessage: (message) => onTransportMessage(message, node, stamps, late.members as MembershipChanges),
        onWarning: (text) => node.warn(text),
      });
    },
    makeMembers: (host) => {
      late.members = new MembershipChanges(
        {
          ...{ id: config.id, shards: config.shards, timeoutMs: config.timeoutMs },
          ...{ directory, present, memberTable, features, memory, workers: memberTable.topology.workers },
          epochStatus,
          reshard,
          exclusions: late.stamps,
          onFork: (by) => late.stamps?.onFork(by),
          probe: createProber(material, config.insecure, {
            ...{ clusterId: directory.clusterId, nodeId: config.id, shards: config.shards },
            ...{ incarnation: directory.incarnation, bootCounter: directory.boots },
          }),
        },
        host,
      );
      return late.members;
    },
  };
}

function onTransportMessage(
  message: TransportMessage,
  node: Node,
  stamps: StampExchange,
  members: MembershipChanges,
): void {
  if (message.kind === 'told') {
    stamps.onHello(message);
    members.onHello(message.memberIndex, message.isVerified);
  }
  if (message.kind === 'ready') members.start();
  if (message.kind === 'seen') {
    stamps.onSeen(message);
    members.refresh();
  } else if (message.kind === 'announced') members.onAnnouncement(message.nodeId, message.text);
  else if (message.kind === 'wentBack' && members.hasLedAlone) {
    members.stopLeading();
    stamps.onFork(members.entries.find(({ place }) => place === message.memberIndex)?.id ?? 0);
  } else if (message.kind === 'wentBack') void stamps.onRollbackDetected(message);
  else if (message.kind === 'givenUp') stamps.onGivenUp(message);
  else node.onTransportMessage(message);
}

/** Builds the transport worker's startup data. It is built again for every restart. */
function transportData(
  config: NodeConfig,
  workerData: WorkerDataFactory,
  directory: OpenedNodeDirectory,
  memberTable: MemberTable,
  reshard: ReshardReport | undefined,
): Omit<TransportData, 'ownerEpoch' | 'control'> {
  const { topology, memory } = workerData;
  return {
    memberIndex: topology.hosted[0],
    nodeId: config.id,
    clusterId: directory.clusterId,
    incarnation: directory.incarnation,
    isReplacement: directory.isReplacement,
    bootCounter: directory.boots,
    keys: directory.keys,
    machine: workerData.machine?.announced,
    shards: config.shards,
    members: memberTable.entries.map(({ id, place, host, port, incarnation }) => {
      const seen = directory.peer(id);
      const { boots, mark, beat } = seen;
      const known = seen.incarnation === 0 ? incarnation : seen.incarnation;
      const elsewhere = elsewhereIn(config.members, { id, host, port });
      return {
        memberIndex: place,
        nodeId: id,
        host,
        port,
        elsewhere,
        incarnation: known,
        bootCounter: boots,
        mark,
        beat,
      };
    }),
    about: aboutCluster(
      config.id,
      directory,
      config.shards,
      directory.members ?? firstMembers(config.members),
      undefined,
      storedExclusions(directory),
      reshard,
    ),
    listen: config.listen,
    tls: tlsFilesOf(config),
    insecureTransport: config.insecure,
    transport: config.transport,
    rdmaProvider: config.rdmaProvider,
    workers: workerData.transported(0),
    block: memory.transportBlock,
    linkStatus: memory.linkStatus,
    seed: config.seed,
    native: config.native,
  };
}
