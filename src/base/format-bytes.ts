/** Sizes in messages. */
import prettyBytes from 'pretty-bytes';

/** Uses binary units, as the settings do. */
export const formatBytes = (bytes: number): string => prettyBytes(bytes, { binary: true });
