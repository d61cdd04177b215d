/**
 * Changing the shard count from 4 to 7 with three replicas, compared with a backup plus a restore of the same data. It
 * also reshards three nodes, and compares the time until all are ready with that of the cluster in one process. It runs
 * with `--keys` keys and with ten times as many. Each step has its own process, so that its peak memory is known.
 */
import { type ChildProcess, execFile, fork } from 'node:child_process';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { freePorts } from '../../../test/support/node-process.ts';
import type { Settings } from '../../harness/flags.ts';
import type { BenchCase } from '../../harness/harness.ts';
import type { Figures } from '../../harness/row.ts';
import type { NodeResult } from './reshard-node.ts';
import type { Step, StepResult } from './reshard-step.ts';
import { rollingCase } from './rolling.bench.ts';

const SMOKE_KEYS = 1000;
const REPLICAS = 3;
const STEP = fileURLToPath(new URL('./reshard-step.js', import.meta.url));
const NODE = fileURLToPath(new URL('./reshard-node.js', import.meta.url));

export function reshardCases(settings: Settings): BenchCase[] {
  const { smoke, keys } = settings;
  let smaller: Figures | undefined;
  const cases = (smoke ? [SMOKE_KEYS] : [keys, 10 * keys]).map(
    (count): BenchCase => ({
      suite: 'reshard',
      name: `keys-${count}`,
      async run({ scratch }) {
        const figures = await measure(scratch(), count);
        const growth = smaller && { timesTenthOfKeys: (figures.seconds as number) / (smaller.seconds as number) };
        smaller = figures;
        return { ...figures, ...growth };
      },
    }),
  );
  return [...cases, rollingCase(settings, smoke ? SMOKE_KEYS : 10 * keys)];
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
  const members = (await freePorts(REPLICAS)).map((port, index) => `${index + 1}@127.0.0.1:${port}`).join();
  await runNodes(directory, members, keys, 'fill');
  const nodes = await runNodes(directory, members, keys, 'reshard');
  const nodesSeconds = Math.max(...nodes.map(({ seconds }) => seconds));
  return {
    ...{ operation: 'keys', keys, replicas: REPLICAS, seconds: reshard.seconds, opsPerSecond: keys / reshard.seconds },
    backupSeconds: backup.seconds,
    restoreSeconds: restore.seconds,
    restoreTo7Seconds: restoreTo7.seconds,
    openSeconds: open.seconds,
    timesBackupAndRestore: reshard.seconds / (backup.seconds + restore.seconds),
    nodesSeconds,
    nodesTimesInProcess: nodesSeconds / reshard.seconds,
    nodesCpuTimesInProcess: nodes.reduce((sum, { cpuSeconds }) => sum + cpuSeconds, 0) / reshard.cpuSeconds,
    ...reshard.steps,
    replicaStateMb: stateMb,
    // Report only the extra peak memory that resharding needs beyond an open cluster, which already holds three
    // replicas. Compare it with `replicaStateMb`, the state size of one replica.
    reshardAddsMb: reshard.peakMb - open.peakMb,
    restoreTo7AddsMb: restoreTo7.peakMb - restore.peakMb,
  };
}

/** Runs a step of reshard-node.ts in three processes, which begin together. Resolves with their times until ready. */
async function runNodes(directory: string, members: string, keys: number, step: string): Promise<NodeResult[]> {
  const nodes = [1, 2, 3].map((id) => fork(NODE, [`${id}`, members, join(directory, `node-${id}`), `${keys}`, step]));
  const exitOf = (node: ChildProcess) =>
    new Promise<void>((resolve, reject) =>
      node.once('exit', (code) => (code === 0 ? resolve() : reject(new Error(`A node exited with code ${code}.`)))),
    );
  const exits = Promise.all(nodes.map(exitOf));
  const round = async (): Promise<unknown[]> => {
    const reports = Promise.all(nodes.map((node) => new Promise((resolve) => node.once('message', resolve))));
    const received = await Promise.race([reports, exits]);
    for (const node of nodes) node.send({});
    return received;
  };
  try {
    await round();
    const results = (await round()) as NodeResult[];
    await round();
    await round();
    await exits;
    return results;
  } finally {
    for (const node of nodes) node.kill('SIGKILL');
  }
}
