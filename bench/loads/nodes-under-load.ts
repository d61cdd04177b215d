/**
 * Three nodes in three processes over loopback. Node 1 runs in this process and takes the load.
 *
 *   this process: node 1, lanes, promises ══ tcp or tls ══ node 2, node 3
 */
import { join } from 'node:path';
import { groupOfKey } from '../../src/api/routing.ts';
import { type CertificateFiles, makeCertificates } from '../../src/cli/commands/cert-authority.ts';
import { EncodedCommands, type PromiseCommands } from '../../src/cli/load/command-table.ts';
import type { Node, NodeOptions } from '../../src/index.ts';
import { freePorts, type NodeProcess } from '../../test/support/node-process.ts';
import type { Settings } from '../harness/flags.ts';

const NODES = 3;
const CLUSTER = 'bench';
const LANE_BYTES = 1 << 22;
const START_MS_MAX = 30_000;
/** Without preferred nodes, heavy load would start a trial of spread leaders. */
const PLACEMENTS = { here: { preferredNodes: [1] }, elsewhere: { preferredNodes: [2, 3] }, unchanged: {} };

export interface NodesPlan {
  settings: Settings;
  directory: string;
  durability: string;
  /**
   * Where the leaders of all shards are during the measurement: at the node that receives the load ('here'), at the
   * other nodes ('elsewhere'), or wherever Synod places them.
   */
  leader: 'here' | 'elsewhere' | 'unchanged';
  options: NodeOptions;
  /** If true, the nodes connect over TLS, with certificates that are created for this benchmark case. */
  isSecret?: boolean;
  /** The `dist` folder of the Synod build that the nodes run. The default is the current build's. */
  dist?: URL;
}

export class NodesUnderLoad {
  readonly node: Node;
  readonly tables: readonly EncodedCommands[];
  readonly #others: readonly NodeProcess[];

  private constructor(node: Node, others: readonly NodeProcess[], { settings }: NodesPlan) {
    const { keys, shards, payload, seed } = settings;
    this.node = node;
    this.#others = others;
    this.tables = EncodedCommands.perShard(keys, shards, payload, seed, (key) => groupOfKey(key, shards));
  }

  static async open(plan: NodesPlan): Promise<NodesUnderLoad> {
    const { settings, directory, durability, options } = plan;
    const ports = await freePorts(NODES);
    const ids = ports.map((_, index) => index + 1);
    const files =
      plan.isSecret === true
        ? await makeCertificates(join(directory, 'tls'), ids, { clusterName: CLUSTER })
        : undefined;
    const optionsOf = (index: number): NodeOptions => ({
      id: index + 1,
      members: ports.map((port, other) => ({ id: other + 1, host: '127.0.0.1', port })),
      directory: join(directory, `node-${index + 1}`),
      bootstrap: true,
      durability: durability as 'auto',
      shards: settings.shards,
      workers: settings.workers,
      laneBytes: LANE_BYTES,
      seed: settings.seed + index,
      machine: 'kv',
      transport: 'tcp',
      cluster: CLUSTER,
      ...PLACEMENTS[plan.leader],
      ...tlsOf(files, index),
      ...options,
    });
    const { dist = new URL('../../', import.meta.url) } = plan;
    const build: typeof import('../../src/index.ts') = await import(new URL('src/index.js', dist).href);
    const support: { NodeProcess: typeof NodeProcess } = await import(
      new URL('test/support/node-process.js', dist).href
    );
    const starts = [
      build.openNode(optionsOf(0)),
      support.NodeProcess.open(optionsOf(1)),
      support.NodeProcess.open(optionsOf(2)),
    ] as const;
    try {
      const [node, ...others] = await Promise.all(starts);
      const opened = new NodesUnderLoad(node, others, plan);
      await node.ready();
      await opened.#upgraded(options.transport);
      if (plan.leader !== 'unchanged') await opened.#lead(plan.leader === 'here');
      return opened;
    } catch (error) {
      // A node that stayed open would keep the benchmark from exiting.
      await Promise.allSettled(starts.map(async (start) => (await start).close()));
      throw error;
    }
  }

  /**
   * Returns the load's keys, ordered to alternate between the shards, with an encoded write command and read query for
   * each key.
   */
  promiseCommands(): PromiseCommands {
    return EncodedCommands.toPromiseCommands(this.tables);
  }

  /** Waits until all links use the requested transport. */
  async #upgraded(wanted: NodeOptions['transport']): Promise<void> {
    const end = performance.now() + START_MS_MAX;
    while (wanted === 'shm' || wanted === 'rdma') {
      if (this.node.status().links.every(({ transport }) => transport === wanted)) return;
      if (performance.now() > end)
        throw new Error(`The links did not switch to the ${wanted} transport within ${START_MS_MAX} ms.`);
      await this.node.nextWake();
    }
  }

  /**
   * Transfers the leadership of every shard to this process's node if `isHere` is true, and otherwise to the other
   * nodes.
   */
  async #lead(isHere: boolean): Promise<void> {
    const end = performance.now() + START_MS_MAX;
    for (let shard = 0; performance.now() < end;) {
      const leader = this.node.status().shards[shard]?.leader;
      if (leader === undefined) return;
      if (leader !== 0 && (leader === this.node.id) === isHere) shard += 1;
      else {
        if (isHere) for (const other of this.#others) await other.transfer(shard, this.node.id).catch(() => {});
        else if (leader === this.node.id) this.node.transferLeadership(shard, 2 + (shard % 2));
        await this.node.nextWake();
      }
    }
    throw new Error(`The shard leaders did not move to the nodes that this case needs within ${START_MS_MAX} ms.`);
  }

  async close(): Promise<void> {
    await Promise.all([this.node.close(), ...this.#others.map((other) => other.close())]);
  }
}

function tlsOf(files: CertificateFiles | undefined, index: number): NodeOptions {
  const own = files?.nodes[index];
  if (files === undefined || own === undefined) return {};
  return { tls: { ca: files.ca, cert: own.certificate, key: own.key } };
}
