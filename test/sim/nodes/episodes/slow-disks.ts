/** Reports the WAL writes of a process as durable only after its `flushMs`, while its workers keep running. */
import { WORKER_DOORBELL_WORD } from '../../../../src/rings/layout.ts';
import { FsDevice } from '../../../../src/storage/wal/fs-device.ts';
import type { World } from '../system/world.ts';

const { submit, durableCount } = FsDevice.prototype;

/** Returns the methods to replace, and their owner. */
export function slowDiskHooks(world: () => World): [target: object, methods: Record<string, unknown>] {
  const inFlight = new WeakMap<FsDevice, number>();
  const add = (device: FsDevice, count: number) => inFlight.set(device, (inFlight.get(device) ?? 0) + count);
  const hooks = {
    submit(this: FsDevice, ...write: Parameters<typeof submit>) {
      const { current } = world();
      if (!submit.apply(this, write)) return false;
      if (current.process.flushMs === 0) return true;
      add(this, 1);
      world().schedule(current, current.process.flushMs, () => {
        add(this, -1);
        for (const { buffer } of current.clocks) Atomics.notify(new Int32Array(buffer), WORKER_DOORBELL_WORD);
      });
      return true;
    },
    durableCount(this: FsDevice) {
      return (durableCount.call(this) - (inFlight.get(this) ?? 0)) | 0;
    },
  };
  return [FsDevice.prototype, hooks];
}
