/** Gives a member a budget of memory, a scratch file whose latency counts as its work, and a machine that needs both. */
import type { Command, Reply } from '../../src/api/state-machine.ts';
import type { Prng } from '../../src/base/prng.ts';
import { KvMachine } from '../../src/machine/kv/machine.ts';
import type { SimulatedPaging } from '../../src/replica/worker/paging.ts';
import { TestScratchFile } from '../support/test-pager.ts';
import type { FaultCounts } from './fault-counts.ts';
import type { FaultMix } from './faults.ts';
import type { MemberClock } from './member-clock.ts';
import { SimMachine } from './sim-machine.ts';

/** A call reads this many registers. */
const WIDTH = 3;

export function drawPaging(
  clock: MemberClock,
  faults: () => FaultMix,
  prng: Prng,
  counts: FaultCounts,
): SimulatedPaging | undefined {
  if (!prng.chance(faults().cold)) return undefined;
  const scratch = new TestScratchFile();
  const latencyMs = prng.pick([0.1, 1, 4]);
  scratch.sizeMax = prng.pick([Infinity, Infinity, 20_000]);
  scratch.nowMs = () => clock.now + clock.workMs;
  scratch.latencyMs = (isRead) => {
    const fails = prng.chance(faults().scratchError);
    scratch.fault = fails ? (isRead ? prng.pick(['read', 'damage'] as const) : 'write') : undefined;
    counts.scratchError += Number(fails);
    counts.coldRead += Number(isRead);
    clock.workMs += latencyMs * prng.float();
    return 0;
  };
  const limits = { memoryBytes: prng.pick([0, 0, 1000]), diskBytes: Infinity, runBytes: prng.pick([4, 64]) };
  return { scratch, limits: { ...limits, waitMs: prng.pick([0, 1]) } };
}

/** Keeps a copy of each register as the revision of a record, and reads some of them before each call. */
export class ColdMachine extends SimMachine {
  readonly store = new KvMachine();
  readonly #counts: FaultCounts;

  constructor(isMended: boolean, counts: FaultCounts) {
    super(isMended);
    this.#counts = counts;
  }

  #blockOf(register: number): number {
    const { store } = this.store.records;
    const key = Int32Array.of(register & 0xff);
    const hash = store.hash(key, 0, 4);
    let block = store.find(key, 0, 4, hash);
    if (block === 0) store.setRevision((block = store.insert(key, 0, 4, hash, 0)), 0);
    return block;
  }

  #check({ words, offset }: Command): void {
    this.#counts.interruptedCall += Number(this.store.direct.pager?.call.isRepeated);
    for (let register = words[offset >> 2], left = WIDTH; register >= 0 && left > 0; register++, left--) {
      const value = this.store.records.store.revision(this.#blockOf(register));
      if (value !== (this.registers.get(register) ?? 0)) this.violation = `register ${register} has ${value} on disk`;
    }
  }

  #copy(register: number): void {
    if (register >= 0) this.store.records.store.setRevision(this.#blockOf(register), this.registers.get(register) ?? 0);
  }

  override apply(command: Command, reply: Reply): void {
    if (this.store.direct.pager?.call.tries(() => this.#check(command)) === false) return;
    super.apply(command, reply);
    this.#copy(command.words[command.offset >> 2]);
  }

  override query(query: Command, reply: Reply): void {
    this.#check(query);
    super.query(query, reply);
  }

  override *restore(chunks: Iterable<Uint8Array>): Generator<void> {
    const earlier = [...this.registers.keys()];
    yield* super.restore(chunks);
    for (const register of [...earlier, ...this.registers.keys()]) this.#copy(register);
  }
}
