/**
 * The ready-made kv machine as it is loaded: in native code where the addon is, in TypeScript elsewhere. Replies, digests and images of both are equal byte
 * by byte, so replicas of either kind go together.
 */
import type { MachineOptions, StateMachine } from '../../api/state-machine.ts';
import { KvMachine } from './machine.ts';

export function createMachine(options: MachineOptions): StateMachine {
  const native = options.openNative?.('kv') ?? '';
  return typeof native === 'string' ? new KvMachine() : native;
}
