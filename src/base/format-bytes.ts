import prettyBytes from 'pretty-bytes';

/** Formats a size for a message, in the binary units that the settings use. */
export const formatBytes = (bytes: number): string => prettyBytes(bytes, { binary: true });
