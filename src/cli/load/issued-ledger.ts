/**
 * A client's record of its commands: how many it issued, how many were acknowledged, and the order-sensitive digest
 * after each recent one. Replicas apply a client's commands in order, so what a replica reports must be a prefix of
 * what was issued and must include everything acknowledged.
 *
 *   1 ┄┄┄┄┄┄┄┄┄┄┄┄ acknowledged ┄┄┄┄┄┄┄┄┄ issued
 *                  └──── unknown ────────┘
 *                         ▲ any replica's count, with the digest that is stored for it
 * @hot
 */
import { assert } from '../../base/assert.ts';

export class IssuedLedger {
  readonly #digests: Int32Array;
  readonly #mask: number;
  /** The issued count, followed by the acknowledged count. */
  readonly #counts = new Float64Array(2);

  /** Keeps the digests of up to `inFlightMax` unacknowledged commands and of the last acknowledged one. */
  constructor(inFlightMax: number) {
    assert(inFlightMax > 0, 'the ledger must allow at least one command in flight');
    const capacity = 2 ** Math.ceil(Math.log2(inFlightMax + 1));
    this.#digests = new Int32Array(capacity);
    this.#mask = capacity - 1;
  }

  get issued(): number {
    return this.#counts[0];
  }

  get acknowledged(): number {
    return this.#counts[1];
  }

  get unknown(): number {
    return this.issued - this.acknowledged;
  }

  /** The digest of all issued commands, or 0 if there are none. */
  get digest(): number {
    return this.#digests[this.#counts[0] & this.#mask];
  }

  /**
   * Records that one more command was issued. `digest` is the running digest of all commands up to and including this
   * one.
   */
  issue(digest: number): void {
    const issued = this.#counts[0] + 1;
    assert(issued - this.#counts[1] <= this.#mask, 'the commands in flight must fit in the ledger');
    this.#counts[0] = issued;
    this.#digests[issued & this.#mask] = digest;
  }

  /** Records the acknowledgement of the oldest unacknowledged command. */
  acknowledge(): void {
    const acknowledged = this.#counts[1] + 1;
    assert(acknowledged <= this.#counts[0], 'a command must be issued before it is acknowledged');
    this.#counts[1] = acknowledged;
  }

  /** Returns the digest of the first `count` commands, for `acknowledged <= count <= issued`. */
  digestAt(count: number): number {
    assert(
      count >= this.acknowledged && count <= this.issued,
      'a digest must be for a count between the acknowledged and the issued commands',
    );
    return this.#digests[count & this.#mask];
  }
}
