/** Other engines beside Synod: they run where they are installed, and elsewhere the suite says what to install. */
import { rejects } from 'node:assert';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { compare, failureOf } from '../../../bench/harness/compare.ts';
import type { Row } from '../../../bench/harness/row.ts';
import { buildRaft, runRaft } from '../../../bench/peers/c-raft.ts';
import { startEtcdMembers } from '../../../bench/peers/etcd.ts';
import { missingRedis, runRedis } from '../../../bench/peers/redis.ts';
import { peersTable } from '../../../bench/suites/peers/peers-table.ts';
import { freePorts } from '../../support/node-process.ts';

const test = suite<{ directory: string }>('bench peers');
test.before.each((context) => {
  context.directory = mkdtempSync(join(tmpdir(), 'synod-bench-test-'));
});
test.after.each(({ directory }) => rmSync(directory, { recursive: true }));

const LOAD = { payloadBytes: 64, inFlight: 64, seconds: 0.05 };

test('the C raft benchmark completes its commands, or names the missing dependency', async ({ directory }) => {
  const built = buildRaft(directory);
  if ('missing' in built) {
    assert.match(built.missing, /apt install|no C compiler/);
    return;
  }
  // On a busy machine, C raft may lose its leader or complete nothing in so short a window. It must then say so.
  const run = await runRaft(built.program, join(directory, 'logs'), LOAD).catch(failureOf);
  if (typeof run === 'string') {
    assert.match(run, /leader|no entry completed/);
    return;
  }
  assert.ok(run.opsPerSecond > 0);
  assert.ok(run.p50 > 0 && run.p50 <= run.p99);
});

test('the Redis benchmark completes its commands, or names the missing dependency', async ({ directory }) => {
  const missing = missingRedis();
  if (missing !== undefined) {
    assert.match(missing, /apt install/);
    return;
  }
  const run = await runRedis(join(directory, 'redis'), LOAD);
  assert.ok(run.opsPerSecond > 0 && run.p50 > 0 && run.p50 <= run.p99);
});

test('an etcd that ends at its start is reported with its last words', async ({ directory }) => {
  writeFileSync(join(directory, 'etcd'), '#!/bin/sh\necho no space left >&2\nexit 1\n', { mode: 0o755 });
  const { PATH } = process.env;
  process.env['PATH'] = directory;
  try {
    await rejects(startEtcdMembers(directory, await freePorts(3)), { message: 'etcd ended: no space left' });
  } finally {
    process.env['PATH'] = PATH;
  }
});

test('the table has a ratio for each peer that ran, and a reason for each that did not', () => {
  const figures = { opsPerSecond: 3000, p50Us: 5, cRaftPerSecond: 1000, cRaftP50Us: 9, cRaftTimes: 3 };
  const row: Row = { name: 'bench', ok: true, suite: 'peers', case: 'lone', ...figures, redisMissing: 'not here' };
  const [, line, reason] = peersTable([row]);
  assert.match(line ?? '', /lone +3,000 +5 +1,000 +9 +3 x +- +- +-/);
  assert.match(reason ?? '', /redis.*: not here/);
  assert.equal(peersTable([{ ...row, suite: 'engine' }]), []);
});

test('a failing or missing peer is reported beside the medians of the others, and a failure of Synod is thrown', async () => {
  const inTurn =
    (...values: number[]) =>
    async () =>
      values.shift() ?? Promise.reject({ stderr: 'no leader\nmore' });
  const rounds = { rounds: 3, ms: 1, unit: 'PerSecond' } as const;
  const others = { good: inTurn(2, 9, 1), flaky: inTurn(3), broken: inTurn(), absent: 'install it' };
  assert.equal(await compare(inTurn(6, 5, 7), others, rounds), {
    ...{ opsPerSecond: 6, spreadPercent: 100 / 6, goodPerSecond: 2, goodTimes: 3, flakyPerSecond: 3, flakyTimes: 2 },
    ...{ flakyFailed: 'no leader', brokenFailed: 'no leader', absentMissing: 'install it' },
  });
  assert.is(await compare(inTurn(), {}, rounds).catch(failureOf), 'no leader');
  const row: Row = { name: 'bench', ok: true, suite: 'peers', case: 'lone', cRaftFailed: 'no leader' };
  assert.is(peersTable([row]).at(-1), 'C raft failed in lone: no leader');
});

test.run();
