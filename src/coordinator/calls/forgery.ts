/**
 * Recognizes the commands that no caller may send, because they could forge or drop a message, a timer or the record of an
 * id, or hide such a command in a trial. Every route to the log passes this test: calls, sessions, lanes, and so also the servers.
 */

import { afterMarks, writesProtectedKey } from '../../machine/kv/protected-keys.ts';
import { IDEMPOTENT_HEADER_BYTES } from '../../wire/kv/layout.ts';
import { OP_RETRY, operationOf } from '../../wire/kv/message-commands.ts';
import { KV_REQUEST } from '../../wire/kv/request.ts';
import { KV_TRIAL } from '../../wire/kv/trial.ts';
import type { MachineForm } from '../../wire/kv/with-key.ts';

/** Tests the payload `bytes[from, end)`. */
export type ForgeryTest = (bytes: Uint8Array, from: number, end: number) => boolean;

/** `machine` is the setting of that name. `form` is set for a `defineMachine` machine. */
export function forgeryTest(machine: string, form: MachineForm | undefined): ForgeryTest {
  const hasMessages = form?.kind === 'store';
  // Such a machine leaves unmarked kv commands to the kv machine if it was added to kv data, and has none like them.
  const takesUnmarked = machine === 'kv' || hasMessages || typeof form?.codec === 'string';
  return (bytes, from, end) => {
    const at = afterMarks(bytes, from, end);
    if (hasMessages && movesMessages(bytes, at, end)) return true;
    if (hasMessages && bytes[at] === KV_TRIAL && at < end) return true;
    return (takesUnmarked || at > from) && writesProtectedKey(bytes, at, end);
  };
}

function movesMessages(bytes: Uint8Array, from: number, end: number): boolean {
  const at = bytes[from] === KV_REQUEST ? from + IDEMPOTENT_HEADER_BYTES : from;
  const operation = operationOf(bytes, at, end - at);
  return operation > 0 && operation < OP_RETRY;
}
