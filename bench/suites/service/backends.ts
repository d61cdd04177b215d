/** What an instance of the service calls: its embedded node, the shared Redis, or its part of the bare exchange. */
import { randomUUID } from 'node:crypto';
import type { NodeOptions } from '../../../src/index.ts';
import { BareExchange } from '../../floors/bare-exchange.ts';
import { openEmbeddedNode } from '../../loads/embedded-node.ts';
import { DEPOSIT, walletFor } from '../../loads/wallet.ts';
import { HOST } from '../../peers/servers.ts';
import type { Deployment } from './cases.ts';

/** `dist` is the URL of a build's folder. */
export type Side = { kind: 'synod'; dist: string; options: NodeOptions } | { kind: 'redis' } | { kind: 'floor' };

export interface InstancePlan {
  side: Side;
  deployment: Deployment;
  index: number;
  /** The port of each instance, or that of Redis. */
  ports: number[];
  directory: string;
  keys: number;
  valueBytes: number;
  seed: number;
}

export interface Backend {
  read(key: string): Promise<unknown>;
  write(key: string): Promise<unknown>;
  /** Returns the CPU time that a server has used so far. One instance reports it. */
  serverCpuUs?(): Promise<number>;
}

interface Wallets {
  propose(key: string, command: typeof DEPOSIT, options: { id: string }): Promise<number>;
  read(key: string, query: null): Promise<number>;
}

export function openBackend(plan: InstancePlan): Promise<Backend> {
  const value = Buffer.alloc(plan.valueBytes, 'v').toString();
  if (plan.side.kind === 'synod') return openSynod(plan, plan.side, value);
  return plan.side.kind === 'redis' ? openRedis(plan, value) : openFloor(plan, value);
}

async function openSynod(
  plan: InstancePlan,
  { dist, options }: Extract<Side, { kind: 'synod' }>,
  value: string,
): Promise<Backend> {
  const { deployment } = plan;
  const machine = deployment === 'wallet' ? walletFor(new URL(dist)) : 'kv';
  const { build, node } = await openEmbeddedNode(dist, plan, { ...options, machine });
  if (deployment === 'wallet') {
    const wallets = node as unknown as Wallets;
    return {
      read: (key) => wallets.read(key, null),
      write: (key) => wallets.propose(key, DEPOSIT, { id: randomUUID() }),
    };
  }
  const store = build.kv(node);
  const level = deployment === 'grants' ? ({ consistency: 'lease' } as const) : undefined;
  return { read: (key) => store.get(key, level), write: (key) => store.put(key, value) };
}

async function openRedis({ deployment, index, ports }: InstancePlan, value: string): Promise<Backend> {
  const { Redis } = await import('ioredis');
  const { DEPOSIT_ONCE } = await import('../workloads/redis-backend.ts');
  const redis = new Redis({ host: HOST, port: ports[0], enableAutoPipelining: true });
  const script = String(await redis.script('LOAD', DEPOSIT_ONCE));
  const serverCpuUs = async (): Promise<number> => {
    const times = (await redis.info('cpu')).matchAll(/^used_cpu_(?:sys|user)(?:_children)?:([\d.]+)/gm);
    return [...times].reduce((sum, [, seconds]) => sum + 1e6 * Number(seconds), 0);
  };
  return {
    read: (key) => redis.get(key),
    write:
      deployment === 'wallet'
        ? (key) => redis.evalsha(script, 2, key, `${key}/${randomUUID()}`, DEPOSIT.amount)
        : (key) => redis.set(key, value),
    ...(index === 0 && { serverCpuUs }),
  };
}

async function openFloor({ deployment, index, ports, directory }: InstancePlan, value: string): Promise<Backend> {
  const state = new Map<string, string | number>();
  const put = (key: string, text: string): unknown => state.set(key, text);
  const deposit = (key: string, id: string): void => {
    if (state.has(id)) return;
    const balance = Number(state.get(key) ?? 0) + DEPOSIT.amount;
    state.set(key, balance).set(id, balance);
  };
  const exchange = new BareExchange(index, directory, deployment === 'wallet' ? deposit : put);
  await exchange.link(ports[0]);
  return {
    read: (key) => exchange.catchUp().then(() => state.get(key)),
    write: (key) => exchange.submit(key, deployment === 'wallet' ? randomUUID() : value),
  };
}
