/** Lease gets at every member before a write, which obtain read grants, and right after it. */
import type { Clients } from '../harness/clients.ts';
import { type Host, KEYS, Killed } from '../harness/host.ts';
import type { Workload } from './workloads.ts';

/** Makes a call that the history checks. A read is a lease get. */
export async function checkedCall(host: Host, key: string, isWrite: boolean): Promise<void> {
  if (host.node === undefined || !host.hasClient) return;
  await host
    .execute(() => host.call(key, isWrite, 1))
    .catch((error: unknown) => {
      if (!(error instanceof Killed)) throw error;
    });
}

const localReadsAt = ({ node }: Host): number =>
  node?.status().shards.reduce((sum, { readGrants }) => sum + (readGrants?.localReads ?? 0), 0) ?? 0;

export class GrantWorkload implements Workload {
  readonly #clients: Clients;

  constructor(clients: Clients) {
    this.#clients = clients;
  }

  async round(): Promise<void> {
    const { operator } = this.#clients;
    const { members, around } = operator;
    const { prng } = around.world;
    const key = prng.pick(KEYS);
    await Promise.all(members.map((host) => checkedCall(host, key, false)));
    const before = members.map(localReadsAt);
    await checkedCall(prng.pick(members), key, true);
    await Promise.all(members.map((host) => checkedCall(host, prng.chance(0.6) ? key : prng.pick(KEYS), false)));
    // By now each member knows of the write, so a holder answers without the leader.
    await Promise.all(members.map((host) => checkedCall(host, key, false)));
    if (!members.some((host, at) => localReadsAt(host) > before[at])) return;
    const isResharding = members.some(({ node }) => node?.status().reshard !== undefined);
    operator.tally(isResharding ? 'gets under a grant during resharding' : 'gets under a grant');
  }
}
