/** Writes the first `count` bytes of the SHA-256 hash of `input`, from its byte `from` on, to `target[at]`. */
export type Sha256 = (input: Uint8Array, from: number, target: Uint8Array, at: number, count: number) => void;

/** The addon's SHA-256, once this thread has loaded the addon. Code that must load without the addon finds it here. */
export const nativeSha256: { hash: Sha256 | undefined } = { hash: undefined };
