/**
 * The header of a batch (rings/layout), and the term that it carries.
 *
 * A leader's first batch is an opening, and a shard's term is the number of openings that it has applied. Every other
 * batch names the term that its leader opened. A batch of another term is void, because its log time comes from the
 * clock of a deposed leader (S19).
 * @hot
 */
import { highWord } from '../../base/bits.ts';
import { BATCH_LOG_TIME_WORD, BATCH_MAGIC, BATCH_MAGIC_WORD, BATCH_TERM_MAGIC } from '../../rings/layout.ts';

/**
 * Terms are counted modulo this number. A batch lies less than a window of slots above its leader's watermark, so fewer
 * openings than that can come between a batch and its own.
 */
export const TERMS = 1024;
/** The first word of an opening. */
export const OPENING_TAG = BATCH_TERM_MAGIC | TERMS;

/** Returns the first word of a batch of this term. */
export function tagOfTerm(term: number): number {
  return BATCH_TERM_MAGIC | term;
}

/** True if `word` can be the first word of a batch. */
export function isTag(word: number): boolean {
  return word === BATCH_MAGIC || word === OPENING_TAG || (word & -TERMS) === BATCH_TERM_MAGIC;
}

/** Returns the term of a batch other than an opening. Before RULES_08, all batches have term 0. */
export function termOf(tag: number): number {
  return tag === BATCH_MAGIC ? 0 : tag & (TERMS - 1);
}

export function writeBatchHeader(words: Int32Array, offset: number, tag: number, logTimeMs: number): void {
  const word = offset >> 2;
  words[word + BATCH_MAGIC_WORD] = tag;
  words[word + BATCH_MAGIC_WORD + 1] = 0;
  words[word + BATCH_LOG_TIME_WORD] = logTimeMs;
  words[word + BATCH_LOG_TIME_WORD + 1] = highWord(logTimeMs);
}
