/**
 * Creates the built-in kv machine: in C++ if the addon is loaded, otherwise in TypeScript. Both produce identical
 * replies, digests and images, so one group can mix them.
 */
import type { MachineOptions, StateMachine } from '../../api/state-machine.ts';
import { emptyCommand, emptyReply } from '../command-batch.ts';
import { KvMachine } from './machine.ts';
import { readInfo } from './protocol/decode.ts';
import { encodeAtomic, encodeInfo, item } from './protocol/encode.ts';
import { KV_VERSION_LATEST } from './protocol/layout.ts';

/**
 * The size of the reply buffer. It is enough for the reply to an INFO query or to one operation that returns no value.
 */
const REPLY_BYTES = 32;

export function createMachine(options: MachineOptions): StateMachine {
  const native = options.openNative?.('kv') ?? '';
  if (typeof native === 'string') return new KvMachine();
  native.setCalendar = (unixMs, logTimeMs) => {
    // Send the clock command only from kv version 3 on. In earlier versions it is malformed, but applying it would
    // still expire keys that replicas of older releases keep until their next batch.
    if (readInfo(call(native, 'query', encodeInfo(), logTimeMs)).version < KV_VERSION_LATEST) return;
    call(native, 'apply', encodeAtomic([], [item.clock(unixMs)]), logTimeMs);
  };
  return native;
}

function call(machine: StateMachine, method: 'apply' | 'query', bytes: Uint8Array, logTimeMs: number): Uint8Array {
  const reply = emptyReply(new Uint8Array(REPLY_BYTES));
  machine[method](
    { ...emptyCommand(), bytes, words: new Int32Array(bytes.buffer), length: bytes.length, logTimeMs },
    reply,
  );
  return reply.bytes;
}
