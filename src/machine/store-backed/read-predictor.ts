/**
 * Prefetches what the commands of a store-backed machine will probably read. Their reads are unknown until their
 * handlers run, but most machines begin with the same name under each routing key, such as 'balance'. A wrong guess
 * only wastes a lookup.
 * @hot
 */

import { EXTENDED_BYTES, KEYED, KEYED_HEADER_BYTES } from '../../api/typed-protocol.ts';
import { align } from '../../base/bits.ts';
import { isShortAscii } from '../../base/utf8.ts';
import type { KvPort } from '../kv-port.ts';

const OPENING_BRACE = 0x7b;
const CLOSING_BRACE = 0x7d;
/** Longer routing keys are skipped, which also bounds what a malformed command can cost. */
const ROUTE_BYTES_MAX = 128;
/** A name stays the guess until other names have outnumbered it by this many reads. */
const VOTES_MAX = 8;

const byteAt = (words: Int32Array, at: number): number => (words[at >> 2] >>> (8 * (at & 3))) & 0xff;

export class ReadPredictor {
  /** The candidate of a majority vote (Boyer and Moore) among the first reads of recent commands, and its lead. */
  #name = '';
  #votes = 0;

  noteFirstRead(name: string): void {
    if (this.#votes === 0) this.#name = name;
    this.#votes = name === this.#name ? Math.min(this.#votes + 1, VOTES_MAX) : this.#votes - 1;
  }

  /** The arguments after `port` are those of `StateMachine.prefetch`. */
  prefetch(port: KvPort, words: Int32Array, payloads: Int32Array, count: number): void {
    const name = this.#name;
    if (this.#votes < 2 || !isShortAscii(name)) return;
    const { bytes, words: list } = port.buffers.request;
    let end = 0;
    for (let i = 0; i < count; i++) {
      const start = 4 * payloads[i];
      const header = byteAt(words, start) === KEYED ? start : start + EXTENDED_BYTES;
      const length = byteAt(words, header + 1) | (byteAt(words, header + 2) << 8);
      if (length > ROUTE_BYTES_MAX) continue;
      list[end >> 2] = length + 2 + name.length;
      end += 4;
      bytes[end++] = OPENING_BRACE;
      for (let at = 0; at < length; at++) bytes[end++] = byteAt(words, header + KEYED_HEADER_BYTES + at);
      bytes[end++] = CLOSING_BRACE;
      for (let at = 0; at < name.length; at++) bytes[end++] = name.charCodeAt(at);
      end = align(end, 4);
    }
    port.prefetch(end);
  }
}
