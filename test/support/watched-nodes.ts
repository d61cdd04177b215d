/** Nodes in this process with monitors and client endpoints. The first three are linked through a `FaultMesh`. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Overview } from '../../src/api/status/overview.ts';
import { type Member, type Node, type NodeOptions, openNode } from '../../src/index.ts';
import { FaultMesh } from './fault-proxy.ts';
import { freePorts } from './node-process.ts';
import { until } from './until.ts';

const IDS_MAX = 5;
const QUIET = { debug() {}, info() {}, warn() {}, error() {} };

export class WatchedNodes {
  readonly mesh: FaultMesh;
  readonly #nodes = new Map<number, Node>();
  readonly #ports: number[];
  readonly #directory = mkdtempSync(join(tmpdir(), 'synod-watched-'));
  readonly #isProxied: boolean;

  private constructor(ports: number[], mesh: FaultMesh, isProxied: boolean) {
    this.#ports = ports;
    this.mesh = mesh;
    this.#isProxied = isProxied;
  }

  /** A change of members needs addresses on which all nodes agree, so it needs `isProxied: false`. */
  static async make({ isProxied }: { isProxied: boolean }): Promise<WatchedNodes> {
    const ports = await freePorts(2 * IDS_MAX);
    return new WatchedNodes(ports, await FaultMesh.open(ports.slice(0, 3)), isProxied);
  }

  members(...ids: number[]): Member[] {
    return ids.map((id) => ({ id, host: '127.0.0.1', port: this.#ports[id - 1] }));
  }

  url(id: number): string {
    return `http://127.0.0.1:${this.#ports[IDS_MAX + id - 1]}`;
  }

  node(id: number): Node {
    return this.#nodes.get(id) as Node;
  }

  async start(id: number, options: NodeOptions = {}): Promise<Node> {
    const members = this.members(1, 2, 3).map((member) =>
      this.#isProxied && id < member.id ? { ...member, port: this.mesh.port(id - 1, member.id - 1) } : member,
    );
    const node = await openNode({
      ...{ id, members, shards: 2, workers: 1, transport: 'tcp', directory: join(this.#directory, `${id}`) },
      ...{ client: { listen: 0 }, monitorListen: new URL(this.url(id)).host, logger: QUIET },
      ...options,
    });
    this.#nodes.set(id, node);
    return node;
  }

  async startAll(options: NodeOptions = {}): Promise<void> {
    await Promise.all([1, 2, 3].map(async (id) => (await this.start(id, { bootstrap: true, ...options })).ready()));
  }

  /** Polls a node's client endpoint until its overview satisfies `fits`. */
  async overview(id: number, fits: (overview: Overview) => boolean): Promise<Overview> {
    let last = {} as Overview;
    await until(async () => {
      last = (await (await fetch(`${this.node(id).clientUrl}/overview`)).json()) as Overview;
      return fits(last);
    }).catch((cause) => Promise.reject(new Error(`The last overview was ${JSON.stringify(last)}`, { cause })));
    return last;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.#nodes.values()].map((node) => node.close()));
    await this.mesh.close();
    rmSync(this.#directory, { recursive: true, force: true });
  }
}
