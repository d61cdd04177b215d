/**
 * Changing the shard count from 4 to 7 with three replicas, compared with a backup plus a restore of the same data. It
 * runs with `--keys` keys and with ten times as many. Each step has its own process, so that its peak memory is known.
 */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import type { Settings } from '../../harness/flags.ts';
import type { BenchCase } from '../../harness/harness.ts';
import type { Figures } from '../../harness/row.ts';
import type { Step, StepResult } from './reshard-step.ts';

const SMOKE_KEYS = 1000;
const REPLICAS = 3;
const STEP = fileURLToPath(new URL('./reshard-step.js', import.meta.url));

export function reshardCases({ smoke, keys }: Settings): BenchCase[] {
  let smaller: Figures | undefined;
  return (smoke ? [SMOKE_KEYS] : [keys, 10 * keys]).map((count) => ({
    suite: 'reshard',
    name: `keys-${count}`,
    async run({ scratch }) {
      const figures = await measure(scratch(), count);
      const growth = smaller && { timesTenthOfKeys: (figures.seconds as number) / (smaller.seconds as number) };
      smaller = figures;
      return { ...figures, ...growth };
    },
  }));
}

async function measure(directory: string, keys: number): Promise<Figures> {
  const run = async (step: Step): Promise<StepResult> =>
    JSON.parse((await promisify(execFile)(process.execPath, [STEP, step, directory, `${keys}`])).stdout);
  const backup = await run('backup');
  const restore = await run('restore');
  const restoreTo7 = await run('restore-7');
  const reshard = await run('reshard');
  const open = await run('open');
  const stateMb = (open.peakMb - (await run('open-empty')).peakMb) / REPLICAS;
  return {
    ...{ operation: 'keys', keys, replicas: REPLICAS, seconds: reshard.seconds, opsPerSecond: keys / reshard.seconds },
    backupSeconds: backup.seconds,
    restoreSeconds: restore.seconds,
    restoreTo7Seconds: restoreTo7.seconds,
    openSeconds: open.seconds,
    timesBackupAndRestore: reshard.seconds / (backup.seconds + restore.seconds),
    ...reshard.steps,
    replicaStateMb: stateMb,
    // Report only the extra peak memory that resharding needs beyond an open cluster, which already holds three
    // replicas. Compare it with `replicaStateMb`, the state size of one replica.
    reshardAddsMb: reshard.peakMb - open.peakMb,
    restoreTo7AddsMb: restoreTo7.peakMb - restore.peakMb,
  };
}
