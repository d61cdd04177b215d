/** Runs the kv machine's indexes under the sanitizers, with nodes so small that a few hundred keys make a deep tree. */
import { spawnSync } from 'node:child_process';
import fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { record, scripts } from '../support/kv-index-scripts.ts';
import { hasSanitizers, withSanitized } from './sanitizers.ts';

const KINDS = ['apply', 'query', 'reload'];

const test = suite('native: kv indexes');
const sanitized = hasSanitizers('address,undefined') ? test : test.skip;

sanitized('deep trees agree with a sorted map, without a memory error, a leak or undefined behavior', () => {
  withSanitized('kv-index-replay.cc', 'address,undefined', (program) => {
    fc.assert(
      fc.property(scripts(800), (steps) => {
        const calls = record(steps);
        const parts = calls.flatMap(({ kind, nowMs, payload, reply }) => {
          const head = Int32Array.of(KINDS.indexOf(kind), nowMs, payload.length, reply.length);
          return [new Uint8Array(head.buffer), payload, reply];
        });
        const run = spawnSync(program, { input: Buffer.concat(parts), encoding: 'utf8', timeout: 60_000 });
        assert.is(run.status, 0, run.stderr);
        assert.is(Number(run.stdout), calls.length);
      }),
      { numRuns: 150 },
    );
  });
});

test.run();
