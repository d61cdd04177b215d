/**
 * Measures what idle subscriptions cost the commands of other keys:
 * `node dist/bench/suites/machines/subscriptions.js [ROUNDS] [COUNT]`.
 * Rounds with and without subscriptions alternate on one cluster. The busy keys lie between the subscribed ones, which
 * is the worst case, because the shards cannot filter their changes out.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { type Machine, openCluster } from '../../../src/index.ts';
import { DEPOSIT, walletFor } from '../../loads/wallet.ts';

const [rounds = 9, count = 10_000] = process.argv.slice(2).map(Number);
/** The numbers of callers, and of commands in each of their rounds. */
const LOADS = [
  [1, 1000],
  [48, 20_000],
  [1024, 100_000],
];

const directory = mkdtempSync(join(tmpdir(), 'synod-bench-'));
const machine = walletFor(new URL('../../../', import.meta.url));
// Spinning would count as CPU time.
const wallets = await openCluster<Machine<typeof DEPOSIT, null, number>>({ directory, machine, spinUs: 0 });

/** Returns the CPU time of all threads and the elapsed time, in microseconds per command. */
async function measure(callers: number, commands: number): Promise<number[]> {
  const [before, startMs] = [process.cpuUsage(), performance.now()];
  let sent = 0;
  const call = async (): Promise<void> => {
    while (sent < commands) await wallets.propose(`user-${sent++ % 10_000}-busy`, DEPOSIT);
  };
  await Promise.all(Array.from({ length: callers }, call));
  const { user, system } = process.cpuUsage(before);
  return [(user + system) / commands, (1000 * (performance.now() - startMs)) / commands];
}

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

/** Leaves out the garbage and the recompilation that starting or ending the subscriptions has caused. */
async function measureSettled(callers: number, commands: number): Promise<number[]> {
  collectGarbage();
  await measure(1024, 20_000);
  await measure(callers, commands / 5);
  return measure(callers, commands);
}

async function measureSubscribed(callers: number, commands: number): Promise<number[]> {
  const all = Array.from({ length: count }, (_, n) => wallets.subscribe(`user-${n}`, null));
  await Promise.all(all.map((one) => one.next()));
  for (const one of all) void one.next();
  const figures = await measureSettled(callers, commands);
  await Promise.all(all.map((one) => one.return()));
  return figures;
}

const median = (values: number[]): number => values.sort((a, b) => a - b)[values.length >> 1];

try {
  console.log(`Median µs per command, without and with ${count} idle subscriptions, and the median change of a round`);
  for (const [callers, commands] of LOADS) {
    const pairs: number[][][] = [];
    for (let round = -1; round < rounds; round++) {
      const pair = [await measureSettled(callers, commands), await measureSubscribed(callers, commands)];
      if (round >= 0) pairs.push(pair);
    }
    const columns = ['CPU', 'elapsed'].map((name, at) => {
      const [alone, beside] = [0, 1].map((side) => median(pairs.map((pair) => pair[side][at])).toFixed(1));
      const change = median(pairs.map(([without, subscribed]) => subscribed[at] / without[at] - 1));
      return `${name} ${alone} → ${beside} (${(100 * change).toFixed(0)} %)`;
    });
    console.log(`${String(callers).padStart(4)} callers: ${columns.join(', ')}`);
  }
} finally {
  await wallets.close();
  rmSync(directory, { recursive: true, force: true });
}
