/**
 * Benchmarks the calls that applications typically make. Each case opens
 * new clusters. Its measurements alternate with those of minimal baselines, of other engines and, if `--base` is given,
 * of an earlier Synod build.
 */

import type { BenchCase } from '../../harness/harness.ts';
import { fourShards, starts } from './everyday.ts';
import { moderateLoad } from './moderate-load.ts';
import { closing } from './setup.ts';
import { CALLERS, type CallsCase, get, latency, put, putMany, singlePut } from './store-cases.ts';
import { httpPut, lanes, threeNodes } from './system-cases.ts';

/** Large values are measured this many times as long, so that every window includes snapshots. */
const SNAPSHOT_WINDOWS = 10;

const CASES: Readonly<Record<string, CallsCase>> = {
  'put-small': put(CALLERS),
  'put-many': putMany(),
  'put-many-64': putMany(64),
  'put-1k': put(2048, 1024),
  'put-16k': put(128, 16_384),
  get,
  'single-put': singlePut,
  'http-2': httpPut(2),
  'http-64': httpPut(64),
  'lanes-small': lanes(),
  'lanes-1k': lanes(1024, SNAPSHOT_WINDOWS),
  'three-nodes': threeNodes,
  latency,
  'moderate-load': moderateLoad,
  'four-shards-8': fourShards(8),
  'four-shards-64': fourShards(64),
  starts,
};

export function callsCases(): BenchCase[] {
  return Object.entries(CASES).map(([name, run]) => ({
    suite: 'calls',
    name,
    run: (context) => closing((stack) => run(context, stack)),
  }));
}
