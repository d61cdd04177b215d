/** The `machine` setting for the counter of `counter.ts`. */
import { fileURLToPath } from 'node:url';

export const COUNTER_MACHINE = fileURLToPath(new URL('./counter.js', import.meta.url));
