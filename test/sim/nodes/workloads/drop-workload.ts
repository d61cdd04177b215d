/**
 * Fills, marks and drops partitions in turn, and compares each with `vault-model.ts`. Every mark has the same id, so it
 * takes effect only if the drop has removed that id. A name whose state is no longer certain gives way to a longer one.
 */
import type { Prng } from '../../../../src/base/prng.ts';
import { SWEPT_PER_STEP } from '../../../../src/machine/kv/dropped-partitions.ts';
import { type Clients, isAnswered, isRefused } from '../harness/clients.ts';
import type { TenantCall, TenantResult } from '../tenants/tenant-calls.ts';
import type { Vault } from '../tenants/vault-kinds.ts';
import { VaultModel } from '../tenants/vault-model.ts';
import type { Workload } from './workloads.ts';

const NAMES_MAX = 12;

export class DropWorkload implements Workload {
  readonly #clients: Clients;
  readonly #prng: Prng;
  readonly #models = [new VaultModel('v')];
  #eras = 0;

  constructor(clients: Clients, prng: Prng) {
    this.#clients = clients;
    this.#prng = prng;
  }

  lose(): void {
    for (const model of this.#models) model.isExact = model.hasExactEchoes = false;
  }

  async round(): Promise<void> {
    const [prng, models, { operator }] = [this.#prng, this.#models, this.#clients];
    if (!models[models.length - 1].isExact && models.length < NAMES_MAX && !operator.timeline.isOpen)
      models.push(new VaultModel(`v${'ü'.repeat(models.length)}`));
    const model = models[models.length - 1];
    const key = `{${model.partition}}vault`;
    if (model.era === null) {
      const count = prng.chance(0.15) ? 2 * SWEPT_PER_STEP : 3;
      const fill = { type: 'fill', era: ++this.#eras, count, ms: prng.range(1, 800) };
      if (await this.#write(model, { method: 'propose', entries: [[key, fill]] })) model.era = fill.era;
    }
    const mark: TenantCall = { method: 'propose', entries: [[key, { type: 'mark' }]] };
    if (prng.chance(0.5) && (await this.#write(model, mark, 'mark'))) model.isMarked = true;
    if (prng.chance(0.5) && (await this.#write(model, { method: 'dropPartition', name: model.partition }))) {
      model.drop();
      if (model.isExact) operator.tally('dropped partition');
    }
    await this.#check(prng.chance(0.8) ? model : prng.pick(models));
  }

  async #write(model: VaultModel, tenant: TenantCall, id?: string): Promise<boolean> {
    const call = { name: 'tenant' as const, keys: [], tenant, ...(id !== undefined && { options: { id } }) };
    const [outcome] = await this.#clients.send(this.#clients.pick(), [call]);
    const error = (outcome.result as TenantResult | undefined)?.error;
    if (error !== undefined) this.#clients.operator.around.world.fail(`${JSON.stringify([tenant, error])}`);
    if (!isAnswered(outcome) && !isRefused(outcome)) model.isExact = false;
    return isAnswered(outcome);
  }

  /** Resolves with true if the partition was read, and nothing is left to arrive there. */
  async #check(model: VaultModel): Promise<boolean> {
    const tenant: TenantCall = { method: 'read', entries: [[`{${model.partition}}vault`, null]] };
    const [outcome] = await this.#clients.send(this.#clients.pick(), [{ name: 'tenant', keys: [], tenant }]);
    if (!isAnswered(outcome)) return false;
    try {
      return model.check((outcome.result as TenantResult).values?.[0] as Vault);
    } catch (error) {
      const shown = JSON.stringify([model, outcome.result]);
      this.#clients.operator.around.world.fail(`a dropped partition is wrong: ${shown}, but ${error}`);
      return false;
    }
  }

  async audit(): Promise<void> {
    for (const model of this.#models)
      await this.#clients.operator.until(`the partition ${model.partition} is settled`, () => this.#check(model));
  }

  finish(): Promise<void> {
    return this.audit();
  }
}
