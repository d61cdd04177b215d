/** The addon's SHA-256, once this thread has loaded the addon. Code that must load without the addon finds it here. */
export const nativeSha256: { hashInPlace: ((bytes: Uint8Array, length: number) => void) | undefined } = {
  hashInPlace: undefined,
};
