/** The clusters and `synod node` processes that the cases of one interface share. Each has one replica and does not spin. */
import { ok } from 'node:assert';
import { readdirSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { type Cluster, type ClusterOptions, openCluster } from '../../../src/index.ts';
import { freePorts } from '../../../test/support/node-process.ts';
import { HOST, startServer } from '../../peers/servers.ts';

export const CLI = fileURLToPath(new URL('../../../src/cli/main.js', import.meta.url));
export const MACHINE = fileURLToPath(new URL('./breadth-machine.js', import.meta.url));
export const TIMEOUT_MS = 120_000;

export interface ServingNode {
  url: string;
  redisPort: number;
  cpuUs(): number;
}

/** Returns the CPU time of another process. It needs Linux. */
export function cpuUsOf(pid: number): number {
  const nanosecondsOf = (task: string): number =>
    Number.parseInt(readFileSync(`/proc/${pid}/task/${task}/schedstat`, 'latin1'), 10);
  return readdirSync(`/proc/${pid}/task`).reduce((sum, task) => sum + nanosecondsOf(task) / 1000, 0);
}

export class Targets {
  readonly scratch: () => string;
  readonly #closers: (() => unknown)[];
  readonly #clusters = new Map<string, Cluster>();
  readonly #nodes = new Map<string, ServingNode>();

  constructor(scratch: () => string, closers: (() => unknown)[]) {
    this.scratch = scratch;
    this.#closers = closers;
  }

  /** Opens a cluster that the caller must close. */
  open(options: ClusterOptions): Promise<Cluster> {
    return openCluster({ replicas: 1, shards: 4, workers: 1, spinUs: 0, timeoutMs: TIMEOUT_MS, ...options });
  }

  async cluster(shards: number, hasMachine: boolean, isDurable: boolean): Promise<Cluster> {
    const name = [shards, hasMachine, isDurable].join();
    const known = this.#clusters.get(name);
    if (known !== undefined) return known;
    const place: ClusterOptions = isDurable
      ? { directory: this.scratch() }
      : { durability: 'memory', memoryLogBytes: '256MiB' };
    const cluster = await this.open({ shards, ...place, ...(hasMachine && { machine: MACHINE }) });
    this.#closers.push(() => cluster.close());
    this.#clusters.set(name, cluster);
    return cluster;
  }

  async node(shards: number, hasMachine = false): Promise<ServingNode> {
    const name = [shards, hasMachine].join();
    const known = this.#nodes.get(name);
    if (known !== undefined) return known;
    const [peer, http, redisPort] = await freePorts(3);
    const flags = [
      ...['--id', 1, '--members', `1@${HOST}:${peer}`, '--directory', this.scratch(), '--bootstrap'],
      ...['--shards', shards, '--workers', 1, '--spin-us', 0, '--client-listen', http, '--resp-listen', redisPort],
      ...(hasMachine ? ['--machine', MACHINE] : []),
    ];
    const { pid, retry } = startServer(process.execPath, [CLI, 'node', ...flags.map(String)], this.#closers);
    const node = { url: `http://${HOST}:${http}`, redisPort, cpuUs: () => cpuUsOf(pid) };
    await retry(async () => ok((await fetch(`${node.url}/readyz`)).ok, 'The node is not ready.'));
    this.#nodes.set(name, node);
    return node;
  }
}
