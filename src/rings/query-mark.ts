/**
 * The word of a completion ring that names the query of a user's machine that the worker is running. It outlasts a
 * crash, so the lane's client can tell which query has blocked or ended the worker, and keep it from the next one.
 *
 * The worker sets the mark and then checks the lane's route. The client changes the route and then reads the mark. A
 * query therefore never starts unnoticed at a replica that the lane has left.
 * @hot
 */
import { RING_QUERY_WORD } from './layout.ts';

/** A mark holds the low bits of a request number, which far exceed the requests in flight, and a bit that is set. */
const IS_SET = 1 << 30;
const NUMBER_MASK = IS_SET - 1;

/** `words` is the completion ring. */
export function markQuery(words: Int32Array, numberLow: number): void {
  Atomics.store(words, RING_QUERY_WORD, IS_SET | (numberLow & NUMBER_MASK));
}

/** Call it only after the query's answer is published or discarded. */
export function clearQueryMark(words: Int32Array): void {
  if (words[RING_QUERY_WORD] !== 0) Atomics.store(words, RING_QUERY_WORD, 0);
}

/** Returns the marked request number if it is among the `count` numbers from `first` on, and otherwise 0. */
export function markedQuery(words: Int32Array, first: number, count: number): number {
  const mark = Atomics.load(words, RING_QUERY_WORD);
  const distance = (mark - first) & NUMBER_MASK;
  return mark !== 0 && distance < count ? first + distance : 0;
}
