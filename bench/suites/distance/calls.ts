/** The calls that the suite `distance` makes at one member: its embedded node, or the etcd server beside it. */
import { randomUUID } from 'node:crypto';
import type * as recipes from '../../../src/client/recipes/index.ts';
import type { NodeOptions } from '../../../src/index.ts';
import { openEmbeddedNode } from '../../loads/embedded-node.ts';
import { DEPOSIT, walletFor } from '../../loads/wallet.ts';
import { EtcdSession } from '../../peers/etcd-grpc.ts';
import { HOST } from './delay-proxy.ts';

export const CALLS = [
  'put',
  'increment',
  'propose',
  'lock',
  'rateLimit',
  'get',
  'leaseGet',
  'update',
  'transaction',
  'job',
] as const;
export type CallName = (typeof CALLS)[number];

/** `dist` is the URL of a build's folder. */
export type Side = { kind: 'synod'; dist: string; options: NodeOptions; hasWallets: boolean } | { kind: 'etcd' };

export interface MemberPlan {
  side: Side;
  index: number;
  /** The port at which the others reach each member. */
  ports: number[];
  /** The port at which a node listens, or etcd's port for clients. */
  ownPort: number;
  directory: string;
  valueBytes: number;
}

export interface Backend {
  /** A call that is missing has no direct equivalent. */
  calls: Partial<Record<CallName, () => Promise<unknown>>>;
  /** Undoes what a call has left, outside the measured time. */
  cleanUp?(): Promise<unknown>;
  putMany(keys: readonly string[]): Promise<unknown>;
  /** True if this member leads everything. */
  isLeader(): Promise<boolean>;
}

interface Wallets {
  propose(key: string, command: typeof DEPOSIT, options: { id: string }): Promise<number>;
}

export function openBackend(plan: MemberPlan): Promise<Backend> {
  const value = 'v'.repeat(plan.valueBytes);
  return plan.side.kind === 'synod' ? openSynod(plan, plan.side, value) : openEtcd(plan, value);
}

/** The keys of a transaction, which share a shard. */
const accountsOf = (index: number): string[] => ['a', 'b', 'c'].map((name) => `accounts{${index}}${name}`);

async function openSynod(
  plan: MemberPlan,
  { dist, options, hasWallets }: Extract<Side, { kind: 'synod' }>,
  value: string,
): Promise<Backend> {
  const { index, ownPort } = plan;
  const { lock, queue, rateLimiter }: typeof recipes = await import(new URL('src/client/recipes/index.js', dist).href);
  const { build, node } = await openEmbeddedNode(dist, plan, {
    listen: `${HOST}:${ownPort}`,
    ...options,
    // Shared memory would bypass the proxies.
    transport: 'tcp',
    machine: hasWallets ? walletFor(new URL(dist)) : 'kv',
  });
  const { json, kv } = build;
  const [store, counts, jobs] = [kv(node), kv<number>(node, { codec: json }), queue(node, `jobs-${index}`)];
  const limiter = rateLimiter(node, 'api', { limit: 1e6, perMs: 60_000 });
  let held: Awaited<ReturnType<typeof lock>> | undefined;
  let onJob: (() => void) | undefined;
  const job = (): Promise<unknown> => {
    if (onJob === undefined) void jobs.process(async () => onJob?.());
    const started = new Promise<void>((resolve) => {
      onJob = resolve;
    });
    return Promise.race([started, jobs.add(1).then(() => started)]);
  };
  return {
    calls: {
      put: () => store.put(`key-${index}`, value),
      increment: () => store.increment(`count-${index}`, 1),
      propose: () => (node as unknown as Wallets).propose(`wallet-${index}`, DEPOSIT, { id: randomUUID() }),
      lock: async () => {
        held = await lock(node, `lock-${index}`);
      },
      rateLimit: () => limiter.take(`user-${index}`),
      get: () => store.get(`key-${index}`),
      leaseGet: () => store.get(`key-${index}`, { consistency: 'lease' }),
      update: () => counts.update(`update-${index}`, (count = 0) => count + 1),
      transaction: () =>
        counts.transaction(async (tx) => {
          for (const key of accountsOf(index)) tx.put(key, ((await tx.get(key))?.value ?? 0) + 1);
        }),
      job,
    },
    async cleanUp() {
      await held?.release();
      held = undefined;
    },
    putMany: (keys) => store.putMany(keys.map((key) => [key, value])),
    isLeader: async () => node.status().shards.every(({ leader }) => leader === index + 1),
  };
}

async function openEtcd({ index, ownPort }: MemberPlan, value: string): Promise<Backend> {
  const etcd = new EtcdSession(`http://${HOST}:${ownPort}`);
  const update = async (): Promise<void> => {
    const key = `update-${index}`;
    const { value: count, revision } = await etcd.get(key);
    if (!(await etcd.commit([[key, String(Number(count) + 1)]], [[key, revision]])))
      throw new Error('etcd rejected an update of a key that no other caller writes.');
  };
  return {
    calls: { put: () => etcd.put(`key-${index}`, value), get: () => etcd.get(`key-${index}`), update },
    putMany: (keys) => etcd.commit(keys.map((key) => [key, value])),
    isLeader: () => etcd.isLeader(),
  };
}
