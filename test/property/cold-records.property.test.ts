/** Which records are in memory changes nothing that a client or another replica can observe. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Prng } from '../../src/base/prng.ts';
import { KvMachine } from '../../src/machine/kv/machine.ts';
import { Applier } from '../../src/replica/apply/applier.ts';
import { SessionTable } from '../../src/replica/apply/session-table.ts';
import { effort } from '../support/effort.ts';
import { beforeCalls, KV_CALLS } from '../support/evicting.ts';
import { earlyScripts, latestScripts, play, STREAMS, type Step } from '../support/kv-histories.ts';
import { TestPager } from '../support/test-pager.ts';

const test = suite('property: cold records');
const PLAIN = { Applier, SessionTable, createMachine: () => new KvMachine() };

const disks = fc.record({
  seed: fc.nat(),
  memoryBytes: fc.constantFrom(0, 0, 20_000),
  diskBytes: fc.constantFrom(Infinity, Infinity, 30_000),
  runBytes: fc.constantFrom(64, 256, 32_768),
  /** How often records leave before a call, and how often the writes then fail. */
  evicts: fc.constantFrom(1, 0.5, 0.1),
  fails: fc.constantFrom(0, 0, 0.3),
});
type Disk = Record<'seed' | 'memoryBytes' | 'diskBytes' | 'runBytes' | 'evicts' | 'fails', number>;

/** Returns the number of reads. */
function compare(steps: Step[], { seed, evicts, fails, ...limits }: Disk): number {
  const random = new Prng(seed);
  const pagers: TestPager[] = [];
  const createMachine = (): KvMachine => {
    const [machine, pager] = [new KvMachine(), new TestPager(limits)];
    // A step of eviction then takes a tenth of a `settle`, so passes are also left half done.
    pager.scratch.latencyMs = () => 0.4;
    pagers.push(pager);
    machine.usePager(pager);
    beforeCalls(machine, KV_CALLS, () => {
      pager.scratch.fault = random.chance(fails) ? 'write' : undefined;
      if (!random.chance(evicts)) return;
      if (random.chance(0.5)) pager.drain();
      else pager.settle();
    });
    return machine;
  };
  assert.equal(play({ ...PLAIN, createMachine }, steps).lines, play(PLAIN, steps).lines);
  return pagers[0].scratch.reads;
}

test('W40: short histories give the same replies, digests and images with any disk', async () => {
  let reads = 0;
  await fc.assert(
    fc.property(fc.oneof(earlyScripts, latestScripts), disks, (steps, disk) => {
      reads += compare(steps, disk);
    }),
    { numRuns: effort(25, 600) },
  );
  assert.ok(reads > 0);
});

test('so do long ones, in which leaves split and join', () => {
  const names = ['bulk writes to many keys', 'bulk writes of long values', 'bulk writes to few keys'];
  for (const [seed, name] of names.entries()) {
    const disk = { seed, memoryBytes: 0, diskBytes: Infinity, runBytes: 8192, evicts: 0.01, fails: 0.05 };
    assert.ok(compare([...STREAMS[name]()].slice(0, effort(52, 999)), disk) > 0);
  }
});

test.run();
