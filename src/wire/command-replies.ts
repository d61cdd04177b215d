/** Decodes the replies to commands. Unlike a query, a command has had its effect even if its reply is unreadable. */

import { PromiseReceiver } from '../api/calls.ts';
import { SynodError } from '../base/errors.ts';
import { ATOMIC_DONE } from './atomic-protocol.ts';
import { TYPED_OK, type TypedProtocol } from './typed-protocol.ts';

/** Like `protocol.decodeReply`, but the error for an applied command never suggests that nothing has changed. */
export function decodeOfCommand(
  protocol: TypedProtocol,
  bytes: Uint8Array,
  offset = 0,
  length = bytes.length,
): unknown {
  try {
    return protocol.decodeReply(bytes, offset, length);
  } catch (cause) {
    if (bytes[offset] !== TYPED_OK && bytes[offset] !== ATOMIC_DONE) throw cause;
    throw new SynodError(
      'ERR_SYNOD_REPLY_EVICTED',
      "The command was applied, but the machine's codec cannot decode its reply. Do not repeat it. The error's cause has the details.",
      { cause },
    );
  }
}

/** Settles the promises of commands. A client may learn its protocol after the call. */
export const commandReceiver = (protocol: () => TypedProtocol): PromiseReceiver<unknown> =>
  new PromiseReceiver((bytes, offset, length) => decodeOfCommand(protocol(), bytes, offset, length));
