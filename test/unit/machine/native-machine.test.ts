/** The adapter for native machines, tested against a fake addon that records its calls. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { GatheredCommands, ReplyRun } from '../../../src/machine/command-batch.ts';
import { NativeMachine, nativeOpener } from '../../../src/machine/native-machine.ts';
import type { MachineBinding, NativeMachineState } from '../../../src/platform/addon/binding.ts';
import { REPLY_HEADER_BYTES, REPLY_OK } from '../../../src/rings/layout.ts';
import { MachineCalls } from '../../support/machine-calls.ts';
import { runSteps } from '../../support/run-steps.ts';

const test = suite('machine/native-machine');

const STATE: NativeMachineState = { native: 'machine' };

/** Replies to each command with its length, and returns `result` after `stopAt` commands. */
class FakeAddon implements Partial<MachineBinding> {
  result = 0;
  stopAt = Number.POSITIVE_INFINITY;
  binds = 0;
  thawed = 0;
  left = 2;
  restored: (number | undefined)[] = [];
  /** The number of further steps that a restore takes after its last chunk. */
  more = 2;
  elapsed: number[] = [];
  #lengths: Int32Array = new Int32Array(0);
  #words: Int32Array = new Int32Array(0);
  #shared: Float64Array = new Float64Array(0);

  machineOpen(name: string): NativeMachineState | string {
    return name === 'kv' ? STATE : `no ${name}`;
  }

  machineBind(...[, , lengths, , , replies, shared]: Parameters<MachineBinding['machineBind']>): void {
    this.binds += 1;
    this.#lengths = lengths;
    this.#words = new Int32Array(replies.buffer);
    this.#shared = shared;
  }

  machineApply(_state: NativeMachineState, _bytes: Uint8Array, count: number, offset: number): number {
    const done = Math.min(count, this.stopAt);
    for (let i = 0; i < done; i++) {
      const word = (offset + 16 * i) >> 2;
      this.#words.set([REPLY_HEADER_BYTES + 4, REPLY_OK, this.#lengths[i] as number], word - 2);
    }
    this.#shared[1] = this.result;
    this.#shared[2] = offset + 16 * done;
    this.#shared[3] = 50;
    return done;
  }

  machineQuery(): number {
    return this.result < 0 ? this.result : 3;
  }

  machineFreeze(): number {
    return this.result;
  }

  machineRead(_state: NativeMachineState, chunk: Uint8Array): number {
    this.left -= 1;
    chunk[0] = this.left;
    return this.left < 0 ? 0 : 8;
  }

  machineThaw(): void {
    this.thawed += 1;
  }

  machineKept(): number {
    return 77;
  }

  machineBeforeRestore(): void {}

  machineRestore(_state: NativeMachineState, chunk?: Uint8Array): number {
    this.restored.push(chunk?.length === 0 ? -this.more : chunk?.[0]);
    if (chunk?.length !== 0 || this.more === 0) return this.result;
    this.more -= 1;
    return 1;
  }

  machineElapse(_state: NativeMachineState, logTimeMs: number, numbers: Float64Array): void {
    this.elapsed.push(logTimeMs);
    numbers[3] = logTimeMs + 10;
  }
}

const make = (): { addon: FakeAddon; machine: NativeMachine } => {
  const addon = new FakeAddon();
  return { addon, machine: new NativeMachine(addon as unknown as MachineBinding, STATE) };
};

test('a batch takes one call into the addon, and its buffers are bound only once', () => {
  const { addon, machine } = make();
  const [batch, replies] = [new GatheredCommands(), new ReplyRun()];
  batch.lengths.set([5, 6, 7]);
  batch.count = 3;
  for (let round = 1; round <= 2; round++) {
    machine.applyBatch(batch, replies);
    assert.equal([replies.count, replies.offset], [3 * round, REPLY_HEADER_BYTES + 48 * round]);
  }
  assert.is(replies.words[4 + 2], 6);
  assert.is(addon.binds, 1);
});

test('an error result of the native machine is thrown', () => {
  const { addon, machine } = make();
  const [batch, replies] = [new GatheredCommands(), new ReplyRun()];
  batch.count = 3;
  addon.result = 1;
  addon.stopAt = 2;
  assert.throws(() => machine.applyBatch(batch, replies), /apply of the native machine returned 1/);
  assert.is(replies.count, 2);
  addon.result = 2;
  assert.throws(() => machine.snapshot(), /freeze/);
  assert.throws(() => runSteps(machine.restore([])), /restore/);
  addon.result = -4;
  assert.throws(() => new MachineCalls(machine).query(new Uint8Array(8)), /query of the native machine returned -4/);
});

test('elapse reaches the native machine only once it is due', () => {
  const { addon, machine } = make();
  machine.elapse(1000);
  assert.is(machine.dueMs(), Number.POSITIVE_INFINITY);
  const [batch, replies] = [new GatheredCommands(), new ReplyRun()];
  batch.count = 1;
  machine.applyBatch(batch, replies);
  assert.is(machine.dueMs(), 50);
  machine.elapse(49);
  machine.elapse(51);
  assert.equal([addon.elapsed, machine.dueMs()], [[51], 61]);
});

test('a single command is applied and answered', () => {
  const { machine } = make();
  assert.equal(new MachineCalls(machine).apply(new Uint8Array(9)), new Uint8Array([9, 0, 0, 0]));
  assert.is(new MachineCalls(machine).query(new Uint8Array(9)).length, 3);
});

test('an image is read in chunks, and is thawed if the reader stops early', () => {
  const { addon, machine } = make();
  const chunks = [];
  for (const chunk of machine.snapshot()) chunks.push(chunk[0]);
  assert.equal([chunks, addon.thawed], [[1, 0], 1]);
  addon.left = 2;
  for (const _chunk of machine.snapshot()) break;
  assert.is(addon.thawed, 2);
  addon.left = 4;
  const overtaken = machine.snapshot()[Symbol.iterator]();
  overtaken.next();
  machine.snapshot();
  assert.throws(() => overtaken.next(), /before the next one begins/);
  assert.is(addon.thawed, 2, 'the later one is let be');
  assert.is(machine.snapshotBytesKept(), 77);
  runSteps(machine.restore([Uint8Array.of(4), new Uint8Array(16).fill(5).subarray(3)]));
  assert.equal(addon.restored, [undefined, 4, 5, -2, -1, -0]);
  assert.equal([addon.elapsed, machine.dueMs()], [[-1], 9]);
});

test('the opener returns a machine, or the reason why it cannot', () => {
  const addon = new FakeAddon() as unknown as MachineBinding;
  assert.instance(nativeOpener(addon, 0, 0)('kv'), NativeMachine);
  assert.is(nativeOpener(addon, 0, 0)('other'), 'no other');
  assert.match(String(nativeOpener(undefined, 0, 0)('kv')), /needs the native addon/);
});

test.run();
