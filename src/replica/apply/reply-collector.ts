/**
 * Collects the replies to consecutive commands of one session, because storing them together costs a fraction of storing
 * each. The session's stored replies are the same either way.
 * @hot
 */

import { align } from '../../base/bits.ts';
import { BATCH_COMMANDS_MAX } from '../../base/limits.ts';
import { RECORD_ALIGNMENT, REPLY_HEADER_BYTES, REPLY_SIZE_WORD, REPLY_STATUS_WORD } from '../../rings/layout.ts';
import type { SessionTable } from './session-table.ts';

/** A longer reply is stored at once, because a second copy would cost more than it saves. */
const REPLY_WORDS_MAX = 16;

/** All collectors of a thread share it, and it holds one group of commands. `flush` must follow each group. */
const words = new Int32Array(BATCH_COMMANDS_MAX * REPLY_WORDS_MAX);

export class ReplyCollector {
  readonly #sessions: SessionTable;
  #place = 0;
  #count = 0;
  #end = 0;

  constructor(sessions: SessionTable) {
    this.#sessions = sessions;
  }

  /** Takes the arguments of `SessionTable.remember`. */
  add(place: number, reply: Int32Array, length: number, status: number): void {
    const size = align(REPLY_HEADER_BYTES + length, RECORD_ALIGNMENT) >> 2;
    if (place !== this.#place || size > REPLY_WORDS_MAX) this.flush();
    this.#place = place;
    if (size > REPLY_WORDS_MAX) {
      this.#sessions.remember(place, reply, length, status);
      return;
    }
    const at = this.#end;
    words[at + REPLY_SIZE_WORD] = REPLY_HEADER_BYTES + length;
    words[at + REPLY_STATUS_WORD] = status;
    for (let i = REPLY_HEADER_BYTES >> 2; i < size; i++) words[at + i] = reply[i - (REPLY_HEADER_BYTES >> 2)];
    this.#end = at + size;
    this.#count += 1;
  }

  flush(): void {
    if (this.#count > 0) this.#sessions.rememberRun(this.#place, words, 0, this.#end, this.#count);
    this.#count = this.#end = 0;
  }
}
