/** Encodes an error for `synod/client`, which reads it with `readError` (wire/resp-runs). */

import { hasOwnRetryable, SynodError } from '../base/errors.ts';
import { wireDetailsOf } from '../wire/refusals.ts';
import type { WireError } from '../wire/resp-runs.ts';
import { AccessDenied } from './rejections.ts';

const MESSAGE_LENGTH_MAX = 1000;

/** Encodes any error as the JSON object `{ code, message }` that the `synod/client` library expects. */
export function encodeError(error: unknown): Buffer {
  const code = error instanceof SynodError || error instanceof AccessDenied ? error.code : 'ERR_SYNOD_INVARIANT';
  const message = (error instanceof Error ? error.message : String(error)).slice(0, MESSAGE_LENGTH_MAX);
  const retryable = error instanceof SynodError && error.retryable && hasOwnRetryable(error.code);
  const details = error instanceof SynodError && wireDetailsOf(error);
  return Buffer.from(
    JSON.stringify({ code, message, ...(retryable && { retryable }), ...details } satisfies WireError),
  );
}
