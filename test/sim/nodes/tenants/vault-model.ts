/** A model of one partition of `vault-kinds.ts`, whose caller makes one call at a time. It knows nothing of sweeps. */
import { deepStrictEqual, ok } from 'node:assert';
import { SAMPLED_EVERY, TRACES, type Vault } from './vault-kinds.ts';

export class VaultModel {
  readonly partition: string;
  /** False once a call has had an unknown outcome, or writes may be lost. Any era is then possible. */
  isExact = true;
  /** False once writes may be lost. Each shard is cut at its own slot, so a reply can outlive its cause. */
  hasExactEchoes = true;
  era: number | null = null;
  isMarked = false;

  constructor(partition: string) {
    this.partition = partition;
  }

  drop(): void {
    this.era = null;
    this.isMarked = false;
  }

  /** Returns true if the era's timer and messages have all taken effect. */
  check({ era, count, stored, indexed, isMarked, traces }: Vault): boolean {
    const sampled = Math.ceil(count / SAMPLED_EVERY);
    deepStrictEqual({ stored, indexed }, { stored: sampled, indexed: sampled }, 'a drop takes all values or none');
    for (const name of TRACES.filter((one) => one !== 'echo' || this.hasExactEchoes))
      ok(traces[name].length <= 1 && traces[name].every((one) => one === era), `the ${name} is of another era`);
    if (this.isExact) deepStrictEqual({ era, isMarked }, { era: this.era, isMarked: this.isMarked });
    return era === null || !this.isExact || TRACES.every((name) => traces[name].length === 1);
  }
}
