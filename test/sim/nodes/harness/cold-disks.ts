/** Lets hosts keep records in scratch files, whose latency keeps a worker busy in virtual time as a cost does (costs.ts). */
import type { Prng } from '../../../../src/base/prng.ts';
import { WorkerDataFactory } from '../../../../src/coordinator/workers/worker-data.ts';
import { DiskScratchFile } from '../../../../src/platform/scratch-file.ts';
import { WorkerPaging } from '../../../../src/replica/worker/paging.ts';
import { TestScratchFile } from '../../../support/test-pager.ts';
import type { ColdDisk, World } from '../system/world.ts';
import type { Operator } from './operator.ts';

const { of } = WorkerDataFactory.prototype;
/** The setting is refused for these kinds of machines. */
const UNPAGEABLE = /kind=(plain|raw)/;

/** Returns the methods to replace, by their owner. The setting itself would need the addon. */
export function coldDiskHooks(world: () => World): [target: object, methods: Record<string, unknown>][] {
  const disk = (): ColdDisk | undefined => world().coldDiskOf?.(world().current.process.host);
  const files = new WeakMap<DiskScratchFile, TestScratchFile>();
  const access = (owner: DiskScratchFile): TestScratchFile => {
    const file = files.getOrInsertComputed(owner, () => new TestScratchFile());
    world().spend(disk()?.onAccess(file) ?? 0);
    return file;
  };
  const factoryHooks = {
    of(this: WorkerDataFactory, ...args: Parameters<typeof of>) {
      const data = of.apply(this, args);
      const isCold = disk() !== undefined && !UNPAGEABLE.test(data.machine);
      return isCold ? { ...data, cold: { bytesMax: 2 ** 40, replicas: 1 } } : data;
    },
  };
  const fileHooks = {
    read(this: DiskScratchFile, ...args: Parameters<DiskScratchFile['read']>) {
      access(this).read(...args);
    },
    write(this: DiskScratchFile, ...args: Parameters<DiskScratchFile['write']>) {
      access(this).write(...args);
    },
    nowMs: () => Math.max(world().now, world().current.busyUntil),
  };
  return [
    [WorkerDataFactory.prototype, factoryHooks],
    [WorkerPaging.prototype, { measureLimits: () => disk()?.limits }],
    [DiskScratchFile.prototype, fileHooks],
  ];
}

/** Each host draws its own budget, speed and space. Some keep everything in memory. */
export function drawColdDisks(operator: Operator, prng: Prng): void {
  const draw = (own: Prng): ColdDisk | undefined => {
    if (own.chance(0.2)) return undefined;
    const [latencyMs, sizeMax, failing] = [own.pick([0.1, 1, 3]), own.pick([Infinity, 1 << 16]), own.pick([0, 0.05])];
    const limits = { memoryBytes: own.pick([0, 0, 30_000]), diskBytes: Infinity, runBytes: own.pick([32, 1024]) };
    const onAccess = (file: TestScratchFile): number => {
      operator.tally('accesses of scratch files');
      Object.assign(file, { sizeMax, fault: own.chance(failing) ? 'write' : undefined });
      return latencyMs * own.float();
    };
    return { limits: { ...limits, waitMs: own.pick([0, 2]) }, onAccess };
  };
  const disks = new Map<number, ColdDisk | undefined>();
  operator.around.world.coldDiskOf = (host) => disks.getOrInsertComputed(host, () => draw(prng.fork(`${host}`)));
}
