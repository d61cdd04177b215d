/**
 * A write at one member, and then reads of every level at all members, while the leader may not know yet that the write is
 * chosen. The hooks force vote notices by disabling the rules that only protect speed.
 */

import { FAR_US } from '../../../../src/paxos/replica-state.ts';
import { VoteNotices } from '../../../../src/paxos/vote-notices.ts';
import type { Entry } from '../../../../src/store/types.ts';
import { RingTransport } from '../../../../src/transport/ring-transport.ts';
import type { Call } from '../harness/calls.ts';
import { type Clients, isAnswered } from '../harness/clients.ts';
import { type Host, KEYS } from '../harness/host.ts';
import type { World } from '../system/world.ts';
import { checkedCall } from './grant-workload.ts';
import type { Workload } from './workloads.ts';

const { roundTripUs } = RingTransport.prototype;
const { onLeaseRead, onTransfer } = VoteNotices.prototype;

export function noticeHooks(world: () => World): [prototype: object, methods: Record<string, unknown>][] {
  const transportHooks = {
    roundTripUs(this: RingTransport, member: number): number {
      return Math.max(roundTripUs.call(this, member), world().forcesNotices ? FAR_US : 0);
    },
  };
  const unlessForced = (pause: () => void) =>
    function (this: VoteNotices): void {
      if (!world().forcesNotices) pause.call(this);
    };
  return [
    [RingTransport.prototype, transportHooks],
    [VoteNotices.prototype, { onLeaseRead: unlessForced(onLeaseRead), onTransfer: unlessForced(onTransfer) }],
  ];
}

/** True if `host` has committed more of some shard than that shard's leader. */
export function isAheadOfLeader(host: Host, members: readonly Host[]): boolean {
  const own = host.node?.status().shards ?? [];
  return members.some(({ node }) =>
    node
      ?.status()
      .shards.some(({ role, commitWatermark }, at) => role === 'leader' && commitWatermark < own[at]?.commitWatermark),
  );
}

export class NoticeWorkload implements Workload {
  readonly #clients: Clients;

  constructor(clients: Clients) {
    this.#clients = clients;
  }

  async round(): Promise<void> {
    const { operator } = this.#clients;
    const { members, around } = operator;
    const [key, writer] = [around.world.prng.pick(KEYS), around.world.prng.pick(members)];
    await checkedCall(writer, key, true);
    if (isAheadOfLeader(writer, members)) operator.tally('writes answered before their leader knew');
    await Promise.all(members.flatMap((host) => [checkedCall(host, key, false), this.#readWeakerAndWeaker(host, key)]));
  }

  /** The history checks the linearizable read. The two after it come from the same replica, and must not go back. */
  async #readWeakerAndWeaker(host: Host, key: string): Promise<void> {
    const { around, timeline } = this.#clients.operator;
    const [began, { process }] = [timeline.now(), host];
    if (host.node === undefined || !host.hasClient) return;
    const onEntry = around.history.beginRead(host.id, key);
    let seen = 0;
    for (const consistency of ['linearizable', 'session', 'stale'] as const) {
      const call: Call = { name: 'get', keys: [key], options: { consistency } };
      const [outcome] = await this.#clients.send(host, [call]);
      if (!isAnswered(outcome) || process !== host.process || !timeline.isIntactSince(began)) return;
      const entry = outcome.result as Entry<string> | undefined;
      if (consistency === 'linearizable') onEntry(entry);
      const revision = entry?.revision ?? 0;
      if (revision < seen || (entry !== undefined && !around.history.wasWritten(key, entry.value)))
        around.world.fail(
          `a ${consistency} read at node ${host.id} gives ${JSON.stringify(entry)} after revision ${seen}`,
        );
      seen = revision;
    }
  }
}
