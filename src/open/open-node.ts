/**
 * `openNode` validates the options, locks the directory, and starts the group workers and the transport worker. It does
 * not wait for the other nodes, unless it must reshard with them. If a step fails, everything started so far is released.
 */

import {
  disposableWarning,
  hiddenWarning,
  movedWarning,
  type NodeOptions,
  pinNodePaths,
  validateNodeOptions,
} from '../config/index.ts';
import { awaitDirectory, closeOnFailure, compileEarly } from '../coordinator/open.ts';
import { prepareMachine } from '../coordinator/rollout/machine-deployment.ts';
import { Node } from '../engine/node.ts';
import { reshardNode } from '../engine/resharding/reshard-node.ts';
import { type Opened, typedHandle } from '../engine/typed-handle.ts';
import { refuseOpenInWorker } from '../machine/import-cycle.ts';
import { definitionOf } from '../machine/load.ts';
import { openNodeEndpoint } from '../server/open.ts';
import { loadNodeTls } from '../server/tls.ts';
import { startNodeMonitor } from './start-monitor.ts';
import { startNode } from './start-node.ts';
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
      start: (old, machine, held, report) => startNode(old, { machine, material, held, report }),
      show: (text) => probes.show(text),
    });
    probes.show('opening the data directory');
    // The default of `shards` is the directory's count, which an interrupted change may just have set.
    const current = hasResharded
      ? pinNodePaths(validateNodeOptions({ ...options, directory: config.directory }))
      : config;
    if (current.compileEarly) compileEarly();
    const machine = await prepareMachine(current, true);
    const opened = new Node(await startNode(current, { machine, material, probes }));
    return closeOnFailure(opened, () => serve(opened, probes));
  });
  return typedHandle(node, await definitionOf(config.machine)) as Opened<Node, M>;
}

/** Opens the servers for clients and for monitoring, and warns of doubtful settings. */
async function serve(node: Node, probes: StartProbes): Promise<void> {
  const { config } = node.peers;
  const warn = (text: string | undefined): void => {
    if (text !== undefined) node.peers.warn(text);
  };
  node.endpoint = await openNodeEndpoint(node, config, warn);
  void hiddenWarning(config).then(warn);
  warn(movedWarning(config.members, node.status().members));
  warn(disposableWarning(config));
  await probes.close();
  await startNodeMonitor(node, config);
}
