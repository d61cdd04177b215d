/** The rule by which watches and recipes outlast an outage. */
import { setTimeout as pause } from 'node:timers/promises';
import { SynodError } from '../base/errors.ts';
import type { KvCalls } from './kv-calls.ts';

/** The pause between attempts while no replica answers. */
const RETRY_MS = 100;
/** Each attempt with a refused certificate costs the nodes several TLS handshakes, and a renewal may take days. */
const HANDSHAKE_RETRY_MS = 1000;

export const retryDelayMs = (error: SynodError): number => ('isHandshake' in error ? HANDSHAKE_RETRY_MS : RETRY_MS);

export interface RetryLimits {
  /** Ends the retries. Only `work` can end an attempt that is in flight. */
  signal?: { readonly aborted: boolean } | undefined;
  /** The caller's own timeout, which it enforces through `signal`. It also allows waiting for a client's first answer. */
  timeout?: number | undefined;
  /** Outlasts wrong settings too. It suits work that has begun and has no caller who could correct them. */
  isPatient?: boolean;
  /** The pauses do not keep the process alive. */
  isBackground?: boolean;
}

/** An object literal with a getter would be many times slower to create. */
class Condition {
  readonly #holds: () => boolean;

  constructor(holds: () => boolean) {
    this.#holds = holds;
  }

  get aborted(): boolean {
    return this.#holds();
  }
}

/** Turns a condition into a `signal` for `retry`. */
export const abortedIf = (isOver: () => boolean): { readonly aborted: boolean } => new Condition(isOver);

/**
 * True for a transient error. An unknown outcome counts as one, so use this only for calls that are safe to repeat. So does
 * a refused certificate, whatever its code, because the client reads a renewed one by itself.
 */
export function isPassing(error: unknown): error is SynodError {
  if (!(error instanceof SynodError)) return false;
  return error.retryable || error.code === 'ERR_SYNOD_OUTCOME_UNKNOWN' || 'isHandshake' in error;
}

/**
 * Repeats `work` through an outage of any length, until the shard answers or the signal is aborted. It does not wait
 * if the client's settings are suspect: if the TLS handshake fails, or if no node has ever answered at its address.
 */
export async function retry<Result>(
  calls: KvCalls,
  work: () => Promise<Result>,
  { signal, timeout, isPatient = false, isBackground = false }: RetryLimits = {},
): Promise<Result> {
  for (;;) {
    try {
      return await work();
    } catch (error) {
      if (!isPassing(error) || signal?.aborted) throw error;
      // A new or restored node answers with this code, and without its routing, until it has reached its peers.
      const isUnreached = calls.isUnreached && error.code !== 'ERR_SYNOD_NO_LEADER';
      const isSuspect = 'isHandshake' in error || (isUnreached && typeof timeout !== 'number');
      if (isSuspect && !isPatient) throw error;
      await pause(retryDelayMs(error), undefined, { ref: !isBackground });
    }
  }
}
