/** The response to `POST /read` for a client that takes notices while its query runs (api/running-query.ts). */
import type { ServerResponse } from 'node:http';
import { ANSWERED, FAILED, RUNNING_TYPE, STILL_RUNNING } from '../../api/running-query.ts';
import { encodeError } from '../wire-error.ts';
import type { HttpExchange } from './exchange.ts';

export const takesNotices = ({ request }: HttpExchange): boolean =>
  request.headers.accept?.includes(RUNNING_TYPE) === true;

/** Runs `read` and responds. Without a notice, the response or the thrown error is that of any read. */
export async function answerWithNotices(
  exchange: HttpExchange,
  type: string,
  read: (onRunning: () => void) => Promise<Uint8Array>,
): Promise<void> {
  let response: ServerResponse | undefined;
  try {
    const reply = await read(() => {
      response ??= exchange.stream(RUNNING_TYPE);
      response.write(Uint8Array.of(STILL_RUNNING));
    });
    if (response === undefined) return exchange.answerRead(type, reply);
    exchange.reserveFor(reply);
    response.end(Buffer.concat([Uint8Array.of(ANSWERED), reply]));
  } catch (error) {
    if (response === undefined) throw error;
    response.end(Buffer.concat([Uint8Array.of(FAILED), encodeError(error)]));
  }
}
