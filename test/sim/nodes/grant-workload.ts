/** Lease gets at every member right after a write, which keep the followers' read grants in use. */
import type { Clients } from './clients.ts';
import { type Host, KEYS, Killed } from './host.ts';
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

export class GrantWorkload implements Workload {
  readonly #clients: Clients;

  constructor(clients: Clients) {
    this.#clients = clients;
  }

  async round(): Promise<void> {
    const { members, around } = this.#clients.operator;
    const { prng } = around.world;
    const key = prng.pick(KEYS);
    await checkedCall(prng.pick(members), key, true);
    await Promise.all(members.map((host) => checkedCall(host, prng.chance(0.6) ? key : prng.pick(KEYS), false)));
  }
}
