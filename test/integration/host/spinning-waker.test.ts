/** Tests when a thread spins before it sleeps, with a scripted addon and with the real one. */
import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { loadNative, type NativeBinding } from '../../../src/platform/addon/binding.ts';
import {
  SPIN_DISPLACED,
  SPIN_IN_VAIN,
  SPIN_SIGNALED,
  SpinningWaker,
} from '../../../src/platform/addon/spinning-waker.ts';

const SPIN_US = 300;
const PARK_US = 10_000;

/** A fake addon that counts the waker's calls, and ends each spin with `result`. */
class Counted {
  result = SPIN_SIGNALED;
  spins = 0;
  sleeps = 0;
  readonly #waker: SpinningWaker;

  constructor() {
    const spin = (): number => {
      this.spins += 1;
      return this.result;
    };
    const binding = { attach: () => 0, spin, park: () => (this.sleeps += 1) };
    this.#waker = new SpinningWaker(binding as unknown as NativeBinding, new SharedArrayBuffer(4), SPIN_US);
  }

  /** Parks `count` times, and returns the numbers of spins and sleeps. */
  parks(count: number, result: number, timeoutUs = PARK_US): [number, number] {
    Object.assign(this, { result, spins: 0, sleeps: 0 });
    for (let n = 0; n < count; n++) this.#waker.park(0, 0, timeoutUs);
    return [this.spins, this.sleeps];
  }
}

const test = suite('platform/addon/spinning-waker');

test('a thread that is woken in time never sleeps, and one miss does not change that', () => {
  const counted = new Counted();
  assert.equal(counted.parks(100, SPIN_SIGNALED), [100, 0]);
  assert.equal(counted.parks(1, SPIN_IN_VAIN), [1, 1]);
  assert.equal(counted.parks(1, SPIN_DISPLACED), [1, 1]);
  assert.equal(counted.parks(100, SPIN_SIGNALED), [100, 0]);
});

test('an idle thread rarely spins, and spins again once it has work', () => {
  const counted = new Counted();
  counted.parks(1000, SPIN_IN_VAIN);
  assert.equal(counted.parks(1290, SPIN_IN_VAIN), [10, 1290]);
  counted.parks(128, SPIN_SIGNALED);
  assert.equal(counted.parks(100, SPIN_SIGNALED), [100, 0]);
});

test('a thread that shares its CPU stops spinning for a long time', () => {
  const counted = new Counted();
  counted.parks(10_000, SPIN_DISPLACED);
  assert.equal(counted.parks(8193, SPIN_DISPLACED), [1, 8193]);
});

test('a park that is shorter than a spin only sleeps', () => {
  assert.equal(new Counted().parks(3, SPIN_SIGNALED, SPIN_US), [0, 3]);
});

test('a park always sleeps unless a spin saw the doorbell ring', async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.constantFrom(SPIN_SIGNALED, SPIN_IN_VAIN, SPIN_DISPLACED), { maxLength: 300 }),
      (results) => {
        const counted = new Counted();
        for (const result of results) {
          const [spins, sleeps] = counted.parks(1, result);
          assert.is(sleeps, spins === 1 && result === SPIN_SIGNALED ? 0 : 1);
        }
      },
    ),
  );
});

const { binding } = loadNative('auto');
const onLinux = binding !== undefined && process.platform === 'linux' ? test : test.skip;

onLinux('the addon ends a spin when another thread changes the word, and otherwise at its timeout', async () => {
  const addon = binding as NativeBinding;
  const block = new SharedArrayBuffer(4);
  const id = addon.attach(new Uint8Array(block));
  assert.is.not(addon.spin(id, 0, 0, 1), SPIN_SIGNALED);
  const program = 'Atomics.store(new Int32Array(require("node:worker_threads").workerData), 0, 1)';
  const ringer = new Worker(program, { eval: true, workerData: block });
  await once(ringer, 'online');
  assert.is(addon.spin(id, 0, 0, 60_000_000), SPIN_SIGNALED);
  assert.ok(addon.spin(id, 1, 0, 1) < 0, 'a word outside of the block');
  addon.detach(id);
});

test.run();
