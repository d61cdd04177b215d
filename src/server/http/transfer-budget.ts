/**
 * Limits the memory of the large bodies that an HTTP endpoint holds. A request's body waits for room while it is still in
 * the socket. A response has already been read from the state, so it is refused instead.
 */
import { SynodError } from '../../base/errors.ts';

/** Smaller bodies are not counted. A socket reads this much at once in any case. */
export const SMALL_BODY_BYTES = 1 << 16;
/** Request bodies may take this share of the reply budget, because each is copied a few times on its way to the log. */
const REQUEST_SHARE = 1 / 2;
/** Unread responses may take this multiple of it. It is generous, because a burst of downloads is not an error. */
const RESPONSE_FACTOR = 4;

interface Claim {
  readonly bytes: number;
  readonly onGranted: () => void;
}

export class TransferBudget {
  readonly #replyBytesMax: number;
  readonly #waiting = new Set<Claim>();
  #requestBytes = 0;
  #responseBytes = 0;

  /** `replyBytesMax` is the size of the reply budget of Redis clients, which follows from `memoryBytesMax`. */
  constructor(replyBytesMax: number) {
    this.#replyBytesMax = replyBytesMax;
  }

  /**
   * Calls `onGranted` once a request body of this size fits, in the order of the calls. Returns a function that frees
   * the room or gives up waiting, and that must be called once.
   */
  claimRequest(bytes: number, onGranted: () => void): () => void {
    const claim = { bytes, onGranted };
    this.#waiting.add(claim);
    this.#grant();
    return () => {
      if (!this.#waiting.delete(claim)) this.#requestBytes -= bytes;
      this.#grant();
    };
  }

  #grant(): void {
    for (const claim of this.#waiting) {
      if (this.#requestBytes >= REQUEST_SHARE * this.#replyBytesMax) return;
      this.#waiting.delete(claim);
      this.#requestBytes += claim.bytes;
      claim.onGranted();
    }
  }

  /**
   * Counts a response. Returns a function that must be called once, when the response has been sent or abandoned.
   *
   * @throws {SynodError} `ERR_SYNOD_FULL` if clients have left too much unread.
   */
  claimResponse(bytes: number): () => void {
    if (this.#responseBytes >= RESPONSE_FACTOR * this.#replyBytesMax)
      throw new SynodError(
        'ERR_SYNOD_FULL',
        'The value was not sent, because too many large responses are waiting for their clients. Try again or use another node.',
      );
    this.#responseBytes += bytes;
    return () => {
      this.#responseBytes -= bytes;
    };
  }
}
