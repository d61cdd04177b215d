/**
 * Creates the built-in kv machine: in C++ if the addon is loaded, otherwise in TypeScript. Both produce identical
 * replies, checksums and snapshots, so the replicas of one group may use different implementations.
 */

import type { MachineOptions, StateMachine } from '../../api/state-machine.ts';
import { emptyCommand, emptyReply } from '../command-batch.ts';
import type { HostedMachine } from '../hosted-machine.ts';
import type { NativeMachine } from '../native-machine.ts';
import { CommandRun } from './command-run.ts';
import { KvMachine } from './machine.ts';
import { readInfo } from './protocol/decode.ts';
import { encodeAtomic, encodeInfo, item } from './protocol/encode.ts';
import { KV_VERSION_REQUIRED } from './protocol/layout.ts';

/**
 * The size of the reply buffer. It is enough for the reply to an INFO query or to one operation that returns no value.
 */
const REPLY_BYTES = 32;

export function createMachine(options: MachineOptions): HostedMachine {
  const native = (options.openNative?.('kv') ?? '') as NativeMachine | string;
  if (typeof native === 'string') return new KvMachine();
  let run: CommandRun | undefined;
  native.openRun = () => (run ??= native.bindRun(new CommandRun(native)));
  native.setCalendar = (unixMs, logTimeMs) => {
    // Set the machine's wall-clock time only if it has been upgraded to kv protocol version 3. An earlier version
    // rejects the clock command as malformed, but would still remove expired keys while doing so. Replicas that run
    // older releases would keep those keys until their next batch, so the replicas would differ.
    if (readInfo(call(native, 'query', encodeInfo(), logTimeMs)).version < KV_VERSION_REQUIRED) return;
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
