/**
 * A story in which a tenant is taken back to a backup while a fault strikes. Every read must show a state that the tenant
 * once had, and it may go back only once. In the end, each timer, message and id of the backup has counted exactly once.
 */

import { deepStrictEqual, ok } from 'node:assert';
import { renameSync } from 'node:fs';
import type { SynodError } from '../../../../src/base/errors.ts';
import { dropPartition } from '../../../../src/machine-calls/drop-partition.ts';
import { restorePartition } from '../../../../src/machine-calls/restore-partition.ts';
import { reservedKey } from '../../../../src/wire/kv/reserved-keys.ts';
import { RESERVED_PIECE, RESERVED_RESTORE } from '../../../../src/wire/kv/reserved-kinds.ts';
import { PHASE_LOADING, PHASE_UNPACKING, readState } from '../../../../src/wire/kv/restore-format.ts';
import '../../../../src/backup/partition-source.ts';
import { restore } from '../../../../src/backup/restore.ts';
import type { Node } from '../../../../src/handles/node.ts';
import { SWEPT_PER_STEP } from '../../../../src/machine/kv/dropped-partitions.ts';
import { KvCalls } from '../../../../src/store/kv-calls.ts';
import { DIRECTORY, type Host } from '../harness/host.ts';
import { idsOf, type Operator } from '../harness/operator.ts';
import { callAt, startVoters } from '../harness/scene.ts';
import { type Ledger, SAMPLED_EVERY } from '../machines/payments-machine.ts';

export const LEDGER_SETTINGS = {
  ...{ shards: 2, machine: new URL('../machines/payments-machine.js', import.meta.url).href },
  ...{ payloadBytesMax: 1 << 16, laneBytes: 1 << 18 },
};

const [TENANT, NEIGHBOR] = ['{a}ledger', '{ab}ledger'];
const PADDING = 3 * SWEPT_PER_STEP;
const HOUR_MS = 3_600_000;
const RESTORE_RECORDS = { from: reservedKey(RESERVED_RESTORE, 0), to: reservedKey(RESERVED_PIECE + 1, 0), limit: 1 };

const bytesAt = ({ node }: Host): Node => (node as unknown as { inBytes: Node }).inBytes;
const upTo = (count: number): number[] => Array.from({ length: count }, (_, at) => at + 1);

type Fault = (story: RestoreStory) => Promise<unknown>;

/** Each strikes while the restore loads, or while it is unpacked. */
export const FAULTS: Readonly<Record<string, Fault>> = {
  'no fault': async () => {},
  'full stop': async ({ operator }) => {
    await operator.stop(operator.members);
    operator.around.world.wallStepMs += operator.prng.pick([0, 5000, 10 * HOUR_MS]);
    await operator.start(operator.members);
  },
  'loss of the caller': ({ operator, caller }) => operator.stop([caller]),
  'stopped shard': (story) => story.atLeader((leader) => leader.execute(() => leader.crashWorker())),
  'lagging node': async ({ operator, caller }) => {
    const { id } = operator.prng.pick(operator.members.filter((host) => host !== caller));
    operator.network.isolated.add(id);
    await operator.around.world.sleep(3000);
    for (const host of operator.members) await host.execute(() => [0, 1].map((shard) => host.node?.snapshot(shard)));
    await operator.around.world.sleep(500);
    operator.network.isolated.delete(id);
  },
  'clock step': async (story) => {
    const { prng, around, members } = story.operator;
    for (const { id } of members) around.world.skewsMs.set(id, prng.pick([-HOUR_MS, 0, HOUR_MS]));
    await story.atLeader((leader) => story.operator.stop([leader]));
    await story.operator.ready();
    around.world.skewsMs.clear();
  },
  resharding: async ({ operator }) => {
    await operator.stop(operator.members);
    operator.around.settings.shards = 3;
    for (const host of operator.members) host.start({ members: idsOf(operator.members), shards: 3, reshard: true });
    await operator.until('all are resharded', () =>
      operator.members.every(({ node }) => node?.status().shards.length === 3),
    );
  },
  'backup of the cluster': (story) => story.restoreCluster(),
  drop: (story) => story.drop(),
};

class RestoreStory {
  readonly operator: Operator;
  caller = undefined as unknown as Host;
  /** The tenant's payments in the backup, and before the restore. */
  readonly #paid = { backup: 0, later: 0 };
  readonly #timerMs: number;
  /** The numbers of payments that a read may still show, in the order in which the tenant may have them. */
  #possible: number[] = [];
  #hasDrop = false;

  constructor(operator: Operator) {
    this.operator = operator;
    this.#timerMs = operator.prng.pick([50, 2000, HOUR_MS]);
  }

  async #call(method: 'propose' | 'read', key: string, input: unknown, options = {}): Promise<unknown> {
    let result: unknown;
    await this.operator.until(`${key} answers`, async () => {
      result = await callAt(this.caller, method, key, input, options);
      return !(result instanceof Error);
    });
    return result;
  }

  async #pay(key: string, number: number): Promise<unknown> {
    // The timers of one millisecond would fire in the order of their names.
    await this.operator.around.world.sleep(2);
    return this.#call('propose', key, { type: 'pay', ms: this.#timerMs }, { id: `payment ${number}` });
  }

  async #firstRecord(): Promise<Uint8Array | undefined> {
    const { caller } = this;
    return (await caller.execute(() => KvCalls.of(bytesAt(caller)).range('{a}', RESTORE_RECORDS))).entries[0]?.value;
  }

  async atLeader(action: (leader: Host) => Promise<unknown>): Promise<void> {
    const node = this.caller.node as Node;
    const { leader } = node.status().shards[node.shardOf(TENANT)];
    await action(this.operator.members.find(({ id }) => id === leader) ?? this.caller);
  }

  async drop(): Promise<void> {
    this.#hasDrop = true;
    this.#possible.push(0);
    await this.caller.execute(() => dropPartition(bytesAt(this.caller), 'a', undefined));
  }

  /** Replaces the cluster with a backup of the present moment. The tenant's own backup moves along. */
  async restoreCluster(): Promise<void> {
    const { operator, caller } = this;
    const file = `${caller.paths.backup}.now`;
    await caller.execute(() => (caller.node as Node).backup(file));
    const { backup } = caller;
    for (const member of operator.members) member.kill();
    this.#possible = [this.#paid.later, this.#paid.backup];
    await caller.tool(() => renameSync(file, caller.paths.backup));
    const host = Object.assign(operator.newHost({ members: [] }), { hasClient: false, backup: caller.backup });
    await host.tool(() => restore(host.paths.backup, DIRECTORY, { shards: 3 }));
    operator.around.settings.shards = 3;
    operator.found([host], false);
    host.start();
    await operator.ready();
    this.caller = host;
    // That backup gives the tenant in the same state as it gives the cluster.
    const { paid } = await this.#check();
    await this.#restore();
    deepStrictEqual((await this.#check()).paid, paid);
    host.backup = backup;
  }

  #judge(ledger: Ledger): Ledger {
    const [paid] = ledger.paid;
    const shown = JSON.stringify([ledger, this.#possible]);
    ok(this.#possible.includes(paid), `the tenant is in none of its possible states: ${shown}`);
    this.#possible = this.#possible.slice(this.#possible.indexOf(paid));
    deepStrictEqual(
      [ledger.paid, ledger.sampled],
      [[paid, paid, paid], paid === 0 ? 0 : PADDING / SAMPLED_EVERY],
      shown,
    );
    deepStrictEqual(ledger.fired, upTo(ledger.fired.length), shown);
    ok(ledger.fired.length <= paid && ledger.credited <= paid, shown);
    return ledger;
  }

  async #check(): Promise<Ledger> {
    return this.#judge((await this.#call('read', TENANT, null)) as Ledger);
  }

  #restore(): Promise<unknown> {
    const { caller } = this;
    return caller.execute(() => restorePartition(bytesAt(caller), 'a', caller.paths.backup, { timeout: 5000 }));
  }

  async play(fault: string): Promise<void> {
    const { operator } = this;
    const { prng, around } = operator;
    const paid = this.#paid;
    operator.network.latencyMs = 10;
    [this.caller] = await startVoters(operator, 3);
    await this.#pay(NEIGHBOR, 1);
    for (let from = 0; from < PADDING; from += 2000)
      await this.#call('propose', TENANT, { type: 'pad', from, count: 2000 }, { id: `pad ${from}` });
    paid.backup = prng.range(1, 4);
    paid.later = paid.backup + prng.range(1, 3);
    for (const number of upTo(paid.backup)) await this.#pay(TENANT, number);
    await operator.until('the node is backed up', () => this.caller.backUp());
    for (let number = paid.backup + 1; number <= paid.later; number++) await this.#pay(TENANT, number);
    if (prng.chance(0.5)) {
      await operator.stop(operator.members);
      around.world.wallStepMs += 2 * HOUR_MS;
      await operator.start(operator.members);
      await operator.ready();
    }
    this.#possible = [paid.later, paid.backup];
    await this.#restoreDuring(fault);
    await this.#finish();
  }

  async #restoreDuring(fault: string): Promise<void> {
    const { operator } = this;
    let outcome: string | undefined;
    const restored = this.#restore().then(
      () => (outcome = 'done'),
      (error: SynodError) => (outcome = error.code ?? 'killed'),
    );
    const wanted = operator.prng.pick([PHASE_LOADING, PHASE_UNPACKING]);
    const reading = (async () => {
      for (const { caller } = this; outcome === undefined && caller === this.caller; await operator.idle(20)) {
        const ledger = caller.node && (await callAt(caller, 'read', TENANT, null));
        if (ledger !== undefined && !(ledger instanceof Error) && outcome === undefined) this.#judge(ledger as Ledger);
      }
    })();
    reading.catch(() => {});
    let phase = 0;
    while (outcome === undefined && phase < wanted)
      phase = readState((await this.#firstRecord()) ?? Buffer.alloc(0)).phase;
    operator.count(`${fault} in the phase ${phase}`);
    await FAULTS[fault](this);
    await operator.ready();
    await Promise.all([restored, reading]);
    operator.count(`outcome: ${outcome}`);
    const isOpen = /killed|UNKNOWN/.test(outcome ?? '') || fault === 'backup of the cluster';
    if (this.#hasDrop) this.#possible = [0];
    else if (!isOpen) this.#possible = [outcome === 'done' ? this.#paid.backup : this.#paid.later];
    ok(fault !== 'no fault' || outcome === 'done', outcome);
    await this.#check();
    if (operator.prng.chance(0.5)) await this.#awaitNoLeftovers();
    if (outcome === 'done' && !isOpen && !this.#hasDrop) return;
    await operator.until('the restore is repeated', () => this.#restore().then(Boolean, () => false));
    this.#possible = [this.#paid.backup];
  }

  #awaitNoLeftovers(): Promise<void> {
    return this.operator.until(
      'nothing is left of the restore',
      async () => (await this.#firstRecord()) === undefined,
      90_000,
    );
  }

  /** The lost payments are sent again with their ids, and all time passes. */
  async #finish(): Promise<void> {
    const { operator } = this;
    const { later } = this.#paid;
    await this.#check();
    await this.#awaitNoLeftovers();
    for (const number of upTo(later)) deepStrictEqual(await this.#pay(TENANT, number), number);
    this.#possible = [later];
    await operator.stop(operator.members);
    operator.around.world.wallStepMs += 4 * HOUR_MS;
    await operator.start(operator.members);
    await operator.ready();
    await operator.until('all timers and messages have taken effect', async () => {
      const { fired, credited } = await this.#check();
      return fired.length === later && credited === later;
    });
    const neighbor = { paid: [1, 1, 1], sampled: 0, credited: 1, fired: [1] };
    deepStrictEqual(await this.#call('read', NEIGHBOR, null), neighbor);
  }
}

export const restoreStory =
  (fault: string) =>
  (operator: Operator): Promise<void> =>
    new RestoreStory(operator).play(fault);
