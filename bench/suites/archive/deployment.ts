/** Node processes that archive to an S3 server in the benchmark's own process, and the command that reads it. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import type { NodeOptions } from '../../../src/index.ts';
import { BucketServer } from '../../../test/support/bucket-server.ts';
import { freePorts } from '../../../test/support/node-process.ts';
import { type Ask, startTasks } from '../../loads/instance-process.ts';
import type { InstancePlan, Load, Tasks } from './instance.ts';

export const ARCHIVE = 's3://synod/bench';
/** About the time that a store in the same region takes. */
const PUT_MS = 30;
const PAGE_SIZE = 1000;
const [WAIT_MS_MAX, LOOK_MS] = [120_000, 50];
const INSTANCE = new URL('./instance.js', import.meta.url);
const COMMAND = fileURLToPath(new URL('../../../src/cli/main.js', import.meta.url));
const REPORT_PEAK = new URL('./report-peak.js', import.meta.url).href;

export const sum = (values: Iterable<number>): number => [...values].reduce((all, one) => all + one, 0);

export async function startBucket(): Promise<BucketServer> {
  const bucket = await BucketServer.start();
  bucket.pageSize = PAGE_SIZE;
  bucket.intercept = ({ operation }) => operation === 'PUT' && pause(PUT_MS);
  return bucket;
}

interface Member {
  ask: Ask<Tasks>;
  stack: (() => unknown)[];
}

export class Deployment implements AsyncDisposable {
  /** The nodes that are running. */
  members: Member[] = [];

  /** Each member takes a port of `ports`, which are needed again for a restart. */
  static async start(
    bucket: BucketServer,
    home: string,
    ports: number[] | number,
    options: NodeOptions,
  ): Promise<Deployment> {
    const deployment = new Deployment();
    const own = typeof ports === 'number' ? await freePorts(ports) : ports;
    const stacks = own.map((): Member['stack'] => []);
    const startOne = async (stack: Member['stack'], index: number): Promise<Member> => {
      const { environment } = bucket;
      const plan: InstancePlan = {
        index,
        ports: own,
        directory: join(home, `node-${index + 1}`),
        options,
        environment,
      };
      return { ask: await startTasks<Tasks>(INSTANCE, plan, stack), stack };
    };
    try {
      deployment.members = await Promise.all(stacks.map(startOne));
    } catch (error) {
      await Promise.all(stacks.flat().map((end) => end()));
      throw error;
    }
    return deployment;
  }

  /** Runs the load at each node, and returns the writes per second of all. */
  async run(load: Load, ms: number): Promise<number> {
    return sum(await Promise.all(this.members.map(({ ask }) => ask('run', load, ms))));
  }

  /** Waits until the archive has every earlier write, and returns its writer. */
  async archived(): Promise<Member> {
    for (const fromMs = Date.now(); Date.now() < fromMs + WAIT_MS_MAX; await pause(LOOK_MS)) {
      for (const member of this.members) {
        const [askedMs, status] = [Date.now(), await member.ask('archive')];
        if (askedMs - (status?.lagMs ?? Number.POSITIVE_INFINITY) > fromMs) return member;
      }
    }
    throw new Error(`The archive has not caught up within ${WAIT_MS_MAX / 1000} s.`);
  }

  /** Sends SIGKILL. */
  async kill(members = this.members): Promise<void> {
    this.members = this.members.filter((member) => !members.includes(member));
    await Promise.all(members.flatMap(({ stack }) => stack.map((end) => end())));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.kill();
  }
}

/** Runs `synod backup --archive`, and returns its duration and its peak memory. */
export async function backUp(bucket: BucketServer, file: string): Promise<{ seconds: number; peakMb: number }> {
  const args = ['--import', REPORT_PEAK, COMMAND, 'backup', file, '--archive', ARCHIVE];
  const start = performance.now();
  const { stderr } = await promisify(execFile)(process.execPath, args, {
    env: { ...process.env, ...bucket.environment },
  });
  return { seconds: (performance.now() - start) / 1000, peakMb: Number(/^peak (\d+)$/m.exec(stderr)?.[1]) / 1e6 };
}
