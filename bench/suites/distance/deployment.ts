/** Starts three members whose links pass through delaying proxies, and finds their leader and a follower. */
import { setTimeout as pause } from 'node:timers/promises';
import { freePorts } from '../../../test/support/node-process.ts';
import type { Context } from '../../harness/harness.ts';
import { startInstance } from '../../loads/instance-process.ts';
import { startEtcdMembers } from '../../peers/etcd.ts';
import type { Closers } from '../calls/setup.ts';
import type { MemberPlan, Side } from './calls.ts';
import { openProxy } from './delay-proxy.ts';
import type { Request, Tasks } from './member.ts';

export const MEMBERS = 3;
export const ROLES = ['leader', 'follower'] as const;
export type Role = (typeof ROLES)[number];

/** Runs a task at a member that has the role when the task begins. */
export type Deployment = <Task extends keyof Tasks>(
  role: Role,
  task: Task,
  ...args: Parameters<Tasks[Task]>
) => Promise<Awaited<ReturnType<Tasks[Task]>>>;

const MEMBER = new URL('./member.js', import.meta.url);
const [LEADER_MS_MAX, LOOK_MS] = [60_000, 200];

/** With a round trip of 0, the members are linked directly. */
export async function deploy(
  side: Side,
  roundTripMs: number,
  { settings, scratch }: Pick<Context, 'settings' | 'scratch'>,
  stack: Closers,
): Promise<Deployment> {
  const listening = await freePorts(MEMBERS);
  const ports = await Promise.all(
    listening.map((port) => (roundTripMs > 0 ? openProxy(port, roundTripMs, stack) : port)),
  );
  let ownPorts = listening;
  if (side.kind === 'etcd') {
    const etcd = await startEtcdMembers(scratch(), listening, ports);
    stack.push(etcd.stop);
    ownPorts = etcd.clientPorts;
  }
  const members = await Promise.all(
    ownPorts.map((ownPort, index) => {
      const plan: MemberPlan = { side, index, ports, ownPort, directory: scratch(), valueBytes: settings.payload };
      return startInstance<Request, [unknown]>(MEMBER, plan, stack);
    }),
  );
  const findLeader = async (): Promise<number> => {
    for (const end = performance.now() + LEADER_MS_MAX; performance.now() < end; await pause(LOOK_MS)) {
      const leader = (await Promise.all(members.map((ask) => ask(['isLeader'])))).findIndex(([isLeader]) => isLeader);
      if (leader >= 0) return leader;
    }
    throw new Error(`No member led all shards within ${LEADER_MS_MAX / 1000} s. The host may be too busy.`);
  };
  return async (role, task, ...args) => {
    const leader = await findLeader();
    const [result] = await members[role === 'leader' ? leader : (leader + 1) % MEMBERS]([task, ...args]);
    return result as never;
  };
}
