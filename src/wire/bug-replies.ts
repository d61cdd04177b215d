/**
 * The error for a bug in a machine. The exception may quote stored data, so a reply has only a text that names the call.
 * The details stay in the process, where the caller's error finds them by that text.
 *
 *   the machine ─▶ reply with the text ─▶ any caller
 *        └─▶ keepBug(text, exception) ─▶ `cause`, for a caller in this process
 */
import { type ErrorCode, SynodError } from '../base/errors.ts';

/** Begins the text that stands for a bug. */
const BUG_WORDS = 'The machine threw what looks like a bug';
/** A caller looks its bug up as soon as it has the reply, so only a burst of failures needs this many. */
const KEPT_MAX = 1024;

/** What identifies a call. A query has no place in the log. */
export interface BugPlace {
  shard: number;
  slot?: number | undefined;
  session?: number | undefined;
  number: number;
}

/** Returns the text of the reply. For a command, it is equal on all replicas, because they store it for an id. */
export function describeBug({ shard, slot, session, number }: BugPlace, isOverflow: boolean): string {
  const call = slot === undefined ? `query ${number}` : `slot ${slot}, command ${session}.${number}`;
  const overflow = isOverflow ? ' It overflowed the stack, which may differ between replicas.' : '';
  return `${BUG_WORDS} (shard ${shard}, ${call}).${overflow} Nothing was changed. The node's log has the details.`;
}

/** Starts at an arbitrary number, so that the workers of one shard do not name their queries alike. */
let queries = Math.floor(performance.now() * 1000);

/** Identifies a query that has met a bug. */
export const nextQuery = (): { number: number } => ({ number: ++queries });

const kept = new Map<string, { cause: Error; isShown: boolean }>();
let collect = (): void => {};

/** If `isShown` is true, the message of the caller's error quotes the exception too, as befits a test. */
export function keepBug(text: string, cause: Error, isShown: boolean): void {
  kept.delete(text);
  kept.set(text, { cause, isShown });
  if (kept.size > KEPT_MAX) kept.delete(kept.keys().next().value as string);
}

/** `collectPending` must pass the bugs that other threads have reported to `keepBug`. */
export function collectBugsWith(collectPending: () => void): void {
  collect = collectPending;
}

export const standsForBug = (text: string): boolean => text.startsWith(BUG_WORDS);

/** Creates the error for a machine's text. If that stands for a bug which this process has seen, it gets its `cause`. */
export function machineError(code: ErrorCode, text: string, prefix = ''): SynodError {
  if (!standsForBug(text)) return new SynodError(code, prefix + text);
  collect();
  const bug = kept.get(text);
  if (bug === undefined) return new SynodError(code, text);
  const { cause, isShown } = bug;
  return new SynodError(code, isShown ? `${text} ${cause.name}: ${cause.message}` : text, { cause });
}
