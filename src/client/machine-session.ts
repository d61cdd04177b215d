/**
 * An HTTP session for commands of any machine. The caller numbers the commands and the log applies each number once, so
 * any process with the token can repeat a request at any node.
 */

import { ENCODED } from '../api/net/paths.ts';
import { checkOptionNames } from '../api/option-names.ts';
import type { CallOptions, SessionOptions } from '../api/options.ts';
import { OPTION_NAMES } from '../api/options.ts';
import { refuseLoneSurrogate, SESSION_KEY } from '../api/routing.ts';
import { readUtf8 } from '../base/utf8.ts';

/** Sends a request and retries it until a node answers or the deadline passes. */
export type Post = (
  path: string,
  parameters: Record<string, string | number>,
  body: Uint8Array,
  options?: CallOptions,
) => Promise<Uint8Array>;

/**
 * A session from `client.machineSession()`. You number its commands, and each number is applied once.
 *
 * @category Advanced
 */
export interface MachineSession<Command = Uint8Array, Reply = Uint8Array> {
  /** The token with which any process can resume the session. */
  readonly token: string;
  /**
   * The number of the last command that had been applied when this handle was opened; 0 for a new session. A command
   * with the next number, sent through an earlier handle, may still be in transit.
   */
  readonly lastApplied: number;
  /**
   * Proposes a command. Numbers start at 1 and have no gaps. Await each call, and never reuse a number for another
   * command.
   *
   * @throws {SynodError} `ERR_SYNOD_OUTCOME_UNKNOWN`: repeat the same call.
   * @throws {SynodError} `ERR_SYNOD_REPLY_EVICTED`: the command was applied, but the answering node lacks the reply.
   */
  propose(number: number, command: Command, options?: CallOptions): Promise<Reply>;
  /** Closes the session permanently and frees its entry in the shard's session table. */
  close(options?: CallOptions): Promise<void>;
}

const NOTHING = new Uint8Array(0);

/** Proposes a command that the caller gave, by passing its bytes to `send`. They are only a value unless `isEncoded`. */
export type SessionCall = (
  command: unknown,
  options: CallOptions | undefined,
  send: (bytes: Uint8Array, options: CallOptions | undefined, isEncoded: boolean) => Promise<Uint8Array>,
) => Promise<unknown>;

/** The routing key of a session's commands. It is '' if the session was resumed without one. */
export const keyOfSession = ({ key, token }: SessionOptions): string => key ?? (token === undefined ? SESSION_KEY : '');

export async function openMachineSession(
  post: Post,
  options: SessionOptions,
  call: SessionCall,
): Promise<MachineSession<unknown, unknown>> {
  checkOptionNames('machineSession', options, OPTION_NAMES.session);
  const { key = SESSION_KEY, timeout } = options;
  refuseLoneSurrogate(key);
  const place = options.token === undefined ? { key } : { token: options.token };
  const answer = await post('/session', place, NOTHING, timeout === undefined ? {} : { timeout });
  const { token, lastApplied } = JSON.parse(readUtf8(answer)) as { token: string; lastApplied: number };
  const keyOfValues = keyOfSession(options) === '' ? {} : { key };
  return {
    token,
    lastApplied,
    async propose(number, command, callOptions) {
      checkOptionNames('session.propose', callOptions, OPTION_NAMES.call);
      return call(command, callOptions, (bytes, rest, isEncoded) =>
        isEncoded
          ? post(`${ENCODED}/session/propose`, { token, number }, bytes, rest)
          : post('/session/propose', { token, number, ...keyOfValues }, bytes, rest),
      );
    },
    async close(callOptions) {
      checkOptionNames('session.close', callOptions, OPTION_NAMES.call);
      await post('/session/close', { token }, NOTHING, callOptions);
    },
  };
}
