/**
 * Decides whether a command or query fits. `payloadBytesMax` limits the bytes that the caller gave. The envelope, in
 * which Synod puts the routing key before them, does not count, so buffers and request bodies allow KEY_HEADROOM_BYTES
 * more.
 */
import { SynodError } from '../base/errors.ts';
import { PAYLOAD_BYTES_MAX } from '../base/limits.ts';
import { extensionBytes } from './typed-protocol.ts';

/** `length` is undefined if the payload was not read to its end. */
export function tooLarge(length: number | undefined, payloadBytesMax: number): SynodError {
  const subject = length === undefined ? 'The payload' : `The payload has ${length} bytes, which`;
  const remedy =
    payloadBytesMax < PAYLOAD_BYTES_MAX && (length ?? 0) <= PAYLOAD_BYTES_MAX
      ? 'Send less, or raise the setting on every replica.'
      : `No setting allows more than ${PAYLOAD_BYTES_MAX} bytes, so split the data, or store it elsewhere and send its name.`;
  return new SynodError(
    'ERR_SYNOD_PAYLOAD_TOO_LARGE',
    `${subject} exceeds payloadBytesMax (${payloadBytesMax}). ${remedy}`,
  );
}

/**
 * Returns an error if the payload does not fit.
 *
 * @param recordBytesMax The most that a lane carries, with the envelope. It matters only near the highest limit, 1 MiB.
 */
export function refuseTooLarge(
  payload: Uint8Array,
  payloadBytesMax: number,
  recordBytesMax = Number.POSITIVE_INFINITY,
): SynodError | undefined {
  const { length } = payload;
  if (length <= payloadBytesMax) return undefined;
  const counted = length > recordBytesMax ? length : length - extensionBytes(payload, 0, length, false);
  return counted > payloadBytesMax ? tooLarge(counted, payloadBytesMax) : undefined;
}
