/** However often a slow disk interrupts its calls, a machine reaches the same state and replies as one in memory. */
import { deepStrictEqual } from 'node:assert';
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LATEST_RULES } from '../../src/base/rules.ts';
import { defineMachine } from '../../src/machine/define-machine.ts';
import { encodeTrim, readOutcome } from '../../src/wire/kv/message-commands.ts';
import { AppliedMachine } from '../support/applied-machine.ts';
import { effort } from '../support/effort.ts';
import { IndexedReplica } from '../support/indexed-replica.ts';
import { codecsOf, definitionOf, payloadsOf, stories } from '../support/random-machines.ts';
import { slowDisk } from '../support/test-pager.ts';

const test = suite('property: calls on cold records');

const imageOf = ({ applier }: AppliedMachine): Buffer =>
  Buffer.concat(Array.from({ [Symbol.iterator]: () => applier.image() }, (chunk) => chunk.slice()));

test('commands, ids, timers and messages give the same replies, digests and snapshots', async () => {
  let pauses = 0;
  const property = fc.property(stories, fc.constantFrom(64, 4096), (story, runBytes) => {
    const machine = defineMachine(definitionOf(codecsOf()[story.codec]) as never) as never;
    const [slice, pager] = slowDisk({ runBytes });
    const options = { shards: 1 };
    const replicas = [new AppliedMachine(machine, options), new AppliedMachine(machine, options, {}, slice, pager)];
    replicas[1].onPause = () => {
      pauses += 1;
      pager.drain();
    };
    for (const replica of replicas) replica.raiseRules(story.rules === 3 ? LATEST_RULES : 1 + story.rules);
    let relayed: Uint8Array[] = [];
    for (const batch of story.batches) {
      pager.drain();
      for (const replica of replicas) replica.logTimeMs += batch.elapsedMs;
      const payloads = [...relayed, ...payloadsOf(story, batch, replicas[0].logTimeMs)];
      const [expected, actual] = replicas.map((replica) => replica.apply(...payloads));
      deepStrictEqual(actual, expected);
      for (const { cursor, deferred } of relayed.map(() => readOutcome(expected[0])))
        if (cursor !== undefined) for (const replica of replicas) replica.apply(encodeTrim(0, cursor, deferred));
      assert.is(replicas[1].applier.digest, replicas[0].applier.digest);
      relayed = replicas[0].machine.messages?.outbox.collect(0, 1 << 16, 1).map((command) => command.slice()) ?? [];
      if (batch.restarts) for (const replica of replicas) replica.restart(machine);
    }
    assert.ok(imageOf(replicas[1]).equals(imageOf(replicas[0])), 'the snapshots differ');
  });
  await fc.assert(property, { numRuns: effort(25, 400), endOnFailure: true });
  assert.ok(pauses > 0);
});

test('an index on disk lists and counts as one in memory does, also after a new build', async () => {
  const write = fc.record({
    name: fc.nat(150).map((n) => `v${n}`),
    value: fc.option(fc.oneof(fc.nat(9), fc.string({ maxLength: 9 }), fc.constant('x'.repeat(2000))), {
      nil: undefined,
    }),
    ttlMs: fc.constantFrom(undefined, undefined, undefined, 3, 20),
  });
  const step = fc.record({
    writes: fc.array(write, { maxLength: 90, size: 'max' }),
    rebuilds: fc.nat(5),
    ms: fc.nat(5),
  });
  const indexes = { all: { of: 'v*', by: (value: unknown) => (value === 0 ? undefined : [value as number]) } };
  const property = fc.property(fc.array(step, { minLength: 3, maxLength: 8 }), (steps) => {
    const [slice, pager] = slowDisk();
    const replicas = [new IndexedReplica(indexes), new IndexedReplica(indexes, slice, undefined, pager)];
    for (const [n, { writes, rebuilds, ms }] of steps.entries()) {
      const [expected, actual] = replicas.map((replica) => {
        replica.logTimeMs += ms;
        replica.propose(`k${n % 3}`, writes);
        if (rebuilds === 0) replica.install(replica.image());
        pager.drain();
        replica.build();
        pager.drain();
        return [
          replica.list('all', [], 7),
          replica.list('all', [3], 2, true),
          replica.count('all'),
          replica.count('all', [n]),
        ];
      });
      deepStrictEqual(actual, expected);
    }
  });
  await fc.assert(property, { numRuns: effort(20, 400), endOnFailure: true });
});

test.run();
