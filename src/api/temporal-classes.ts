/** Gives Synod the classes of `Temporal` on every build of Node.js. Some, such as conda-forge's, lack the global. */
import { createRequire } from 'node:module';
import { SynodError } from '../base/errors.ts';

let polyfill: typeof Temporal | undefined;

/**
 * Returns the global `Temporal`, or else that of a polyfill, which other builds never load. Throws ERR_SYNOD_CONFIG if a
 * bundler has left the polyfill behind.
 */
export function temporal(): typeof Temporal {
  if (globalThis.Temporal !== undefined) return Temporal;
  try {
    polyfill ??= createRequire(import.meta.url)('temporal-polyfill/full').Temporal as typeof Temporal;
    return polyfill;
  } catch (cause) {
    throw new SynodError(
      'ERR_SYNOD_CONFIG',
      'This build of Node.js has no Temporal, and Synod cannot load its dependency temporal-polyfill. Keep synod out of ' +
        'your bundle, reinstall it, or use a build from nodejs.org.',
      { cause },
    );
  }
}
