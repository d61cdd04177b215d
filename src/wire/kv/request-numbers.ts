/**
 * A remote client numbers its requests to a machine with partitions, so that the shard recognizes a copy even after a drop
 * has removed the id (machine/hosting/late-copies). A *sender* is a random name for one series of rising numbers. Both take
 * spare bits of the request's header, whose words follow the sidecar mark:
 *
 *   words 0, 1   KV_REQUEST │ the sender, 7 bytes, in place of the routing hash
 *   word 9       the high 9 bits of KEPT_MS │ the number, 22 bits │ 1
 *
 * Before RULES_13, the top bit makes KEPT_MS invalid, so the shard refuses the request without a change of state.
 */
import { randomBytes } from 'node:crypto';
import { SIDECAR_PREFIX_BYTES } from './layout.ts';

export const SENDER_AT = 1;
export const SENDER_BYTES = 7;
export const NUMBER_WORD = 9;
export const NUMBER_MAX = 2 ** 22 - 1;
const NUMBER_SHIFT = 9;
const IS_NUMBERED = 1 << 31;

/** Returns the number in NUMBER_WORD, or 0 if the request has none. */
export const numberIn = (word: number): number => (word < 0 ? (word >> NUMBER_SHIFT) & NUMBER_MAX : 0);

/** Returns the part of a numbered request's NUMBER_WORD that belongs to KEPT_MS. */
export const keptBitsIn = (word: number): number => word & ((1 << NUMBER_SHIFT) - 1);

/** Numbers the requests of one client to one shard. */
export class RequestNumbers {
  #sender = Buffer.alloc(0);
  #last = NUMBER_MAX;

  /** Writes the next number into `request`, in place of any that it has. */
  stamp(request: Uint8Array): void {
    if (this.#last === NUMBER_MAX) [this.#sender, this.#last] = [randomBytes(SENDER_BYTES), 0];
    request.set(this.#sender, SIDECAR_PREFIX_BYTES + SENDER_AT);
    const at = SIDECAR_PREFIX_BYTES + 4 * NUMBER_WORD;
    const word = keptBitsIn(request[at] | (request[at + 1] << 8)) | (++this.#last << NUMBER_SHIFT) | IS_NUMBERED;
    for (let i = 0; i < 4; i++) request[at + i] = word >> (8 * i);
  }
}
