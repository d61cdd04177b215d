/** Gives the calls of the user machine a cost, and sends bursts of them, so that slots pause during the episodes. */
import type { Prng } from '../../../../src/base/prng.ts';
import type { Clients } from '../harness/clients.ts';
import { KEYS } from '../harness/host.ts';
import type { LedgerWorkload } from './ledger-workload.ts';
import type { Workload } from './workloads.ts';

export const PAUSED_SLOTS = 'paused slots';
/** The choices for the highest cost of a call. Each replica draws its own costs, so they pause at different places. */
const COSTS_MS = [8, 20, 50];
/** Each host also has its own speed. */
const HOST_SHARES = [0.2, 0.6, 1, 1];
const BURST_MAX = 12;

export class CostWorkload implements Workload {
  readonly #clients: Clients;
  readonly #prng: Prng;
  readonly #ledger: LedgerWorkload;

  constructor(clients: Clients, prng: Prng, ledger: LedgerWorkload) {
    this.#clients = clients;
    this.#prng = prng;
    this.#ledger = ledger;
    if (!clients.features.has('costs')) return;
    const { world, settings } = clients.operator.around;
    // A simulated replay reports its end at once, and takes its time afterwards, when the transport starts on that thread.
    settings.startTimeoutMs = 30_000;
    const [costs, costMs] = [prng.fork('calls'), prng.pick(COSTS_MS)];
    const shares: number[] = [];
    world.costOf = () => costMs * (shares[world.current.process.host] ??= costs.pick(HOST_SHARES)) * costs.float();
    world.onPause = () => clients.coverage.begin(PAUSED_SLOTS)();
  }

  async round(): Promise<void> {
    if (!this.#clients.operator.hasMachine) return;
    const [prng, endpoint] = [this.#prng, this.#clients.pick()];
    const call = () => this.#ledger.call(endpoint, prng.pick(KEYS), prng.chance(0.8));
    await Promise.all(Array.from({ length: prng.range(2, BURST_MAX + 1) }, call));
  }
}
