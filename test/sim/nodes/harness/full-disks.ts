/** Leaves the logs of some processes without room for a value. A simulated disk has no size, and a failed write ends a log. */
import { WalWriter } from '../../../../src/storage/wal/writer.ts';
import type { Process, World } from '../system/world.ts';

const WRITER = Object.getOwnPropertyDescriptors(WalWriter.prototype);

/** The disk of each process is full while it is in the set. A restart therefore ends that. */
export class FullDisks extends Set<Process | undefined> {
  constructor(world: World) {
    super();
    // A failed run is abandoned without disposing of this, which must not fail the later seeds.
    const isFull = (): boolean => world.violation === '' && this.has(world.current.process);
    function stage(this: WalWriter, bytes: number): number {
      return isFull() ? -1 : (WRITER.stage.value?.call(this, bytes) as number);
    }
    Object.defineProperties(WalWriter.prototype, { isFull: { get: isFull }, stage: { value: stage } });
  }

  [Symbol.dispose](): void {
    Object.defineProperties(WalWriter.prototype, WRITER);
  }
}
