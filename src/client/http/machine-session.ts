/**
 * A session over HTTP for commands of any machine, one's own included. The caller numbers the commands, and the log applies each number once: so a
 * request may be repeated at any node, by this process or by one that has the token.
 */

import type { ProposeOptions, SessionOptions } from '../../api/options.ts';
import { SESSION_KEY } from '../../api/routing.ts';

/** Sends a request until some node answers it. */
export type Post = (
  path: string,
  parameters: Record<string, string | number>,
  body: Uint8Array,
  options?: ProposeOptions,
) => Promise<Uint8Array>;

export interface MachineSession {
  /** Who has it can go on with the session. */
  readonly token: string;
  /** The last number that was applied when this handle was opened; 0 for a new session. A request for the next one may still be on its way. */
  readonly lastApplied: number;
  /**
   * Numbers count from 1, one call after the other, and a number stands for one command for ever. After ERR_SYNOD_OUTCOME_UNKNOWN make the same call
   * again. ERR_SYNOD_REPLY_EVICTED says that it was applied, and that the node which answered does not have the reply.
   */
  propose(number: number, command: Uint8Array, options?: ProposeOptions): Promise<Uint8Array>;
  /** Ends it for good, and frees its place in the shard. */
  close(options?: ProposeOptions): Promise<void>;
}

const NOTHING = new Uint8Array(0);

export async function openMachineSession(post: Post, options: SessionOptions = {}): Promise<MachineSession> {
  const { key = SESSION_KEY, timeout } = options;
  const place = options.token === undefined ? { key } : { token: options.token };
  const answer = await post('/session', place, NOTHING, timeout === undefined ? {} : { timeout });
  const { token, lastApplied } = JSON.parse(new TextDecoder().decode(answer)) as { token: string; lastApplied: number };
  return {
    token,
    lastApplied,
    propose: (number, command, calling) => post('/session/propose', { token, number }, command, calling),
    async close(calling) {
      await post('/session/close', { token }, NOTHING, calling);
    },
  };
}
