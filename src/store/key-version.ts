/** A value of a key as `update` knows it (update.ts), and the read that fetches one. */

import { newPromise, type Receiver, type Resolve, takeResolve } from '../api/calls.ts';
import type { Codec } from '../api/codecs/codecs.ts';
import type { ReadOptions } from '../api/options.ts';
import type { Field } from '../api/staging-buffer.ts';
import { fromWords, wordAt } from '../base/bits.ts';
import { commandWriter } from '../wire/kv/command-writer.ts';
import { KV_GET, KV_OK, KV_REPLY_BYTES, KV_REPLY_REVISION_BYTE } from '../wire/kv/single-key.ts';
import type { KvCalls } from './kv-calls.ts';
import { fieldAt } from './value-fields.ts';

/** A value of the key, which was either read or sent in a write. */
export class KeyVersion {
  /** Undefined if the key does not exist. */
  readonly value: Field | undefined;
  /** Undefined unless the value is known to have been stored. It is 0 if the key does not exist. */
  revision: number | undefined;
  /** The logical clock of the chain (update-chain.ts) when the read or write was sent, or 0 for a local read. */
  sentAt = 0;
  /** That clock at the read from which this version descends. The versions of one unbroken chain share it. */
  chainStart = 0;
  /** Resolves once the outcome of the write has been recorded. */
  written: Promise<unknown> | undefined;
  /** True if the value was read from the local replica, which may lag by any time. */
  isLocal = false;

  constructor(value: Field | undefined, revision: number | undefined) {
    this.value = value;
    this.revision = revision;
  }
}

export function revisionOfReply(bytes: Uint8Array, offset: number): number {
  const at = offset + KV_REPLY_REVISION_BYTE;
  return fromWords(wordAt(bytes, at), wordAt(bytes, at + 4));
}

/** A read of a key. It needs a promise only if it is not answered at once, on the calling thread. */
export class VersionRead {
  static readonly #receiver: Receiver<VersionRead> = {
    reply(read, bytes, offset, length) {
      const isFound = bytes[offset] === KV_OK;
      const value = isFound ? fieldAt(read.#codec, bytes, offset + KV_REPLY_BYTES, offset + length) : undefined;
      read.#settle(new KeyVersion(value, isFound ? revisionOfReply(bytes, offset) : 0));
    },
    fail: (read, error) => read.#settle(Promise.reject(error)),
  };

  readonly #codec: Codec<unknown>;
  #outcome: KeyVersion | Promise<KeyVersion> | undefined;
  #resolve: Resolve<KeyVersion> | undefined;

  constructor(codec: Codec<unknown>) {
    this.#codec = codec;
  }

  send(calls: KvCalls, route: string, name: Field, options?: ReadOptions): KeyVersion | Promise<KeyVersion> {
    calls.sendQuery(route, commandWriter.singleKey(KV_GET, name, ''), VersionRead.#receiver, this, options);
    if (this.#outcome !== undefined) return this.#outcome;
    const version = newPromise<KeyVersion>();
    this.#resolve = takeResolve<KeyVersion>();
    return version;
  }

  #settle(outcome: KeyVersion | Promise<KeyVersion>): void {
    if (this.#resolve === undefined) this.#outcome = outcome;
    else this.#resolve(outcome);
  }
}
