/** The flags and environment of a process that runs test files. The runner and the mutation trials share them. */
import { type Effort, hasSlowSuffix } from './scopes.ts';

/** Each child has less than one CPU, so more helper threads for V8 would only wait for each other. */
const CHILD_FLAGS = ['--v8-pool-size=1'];
/** Most threads of a test end before it pays to collect their garbage. */
const TUNED_FLAGS = ['--min-semi-space-size=16', '--initial-old-space-size=128', '--single-threaded-gc'];
const TUNED_FLAGS_BY_PREFIX: Record<string, string[]> = {
  // These tests mostly start threads, each of which would optimize Node's module loader again.
  'faults/resharding/': ['--no-opt'],
  'integration/compatibility/stored': ['--no-opt'],
  'integration/machines/': ['--no-opt'],
  'integration/nodes/members.': ['--no-opt'],
  'integration/open/': ['--no-opt'],
  'integration/resharding/': ['--no-opt'],
  // All objects die at the end of a simulation. V8 would then discard the code that it has optimized for them.
  'sim/': ['--retain-maps-for-n-gc=1000000', '--no-flush-bytecode', '--no-allocation-site-pretenuring'],
};
/**
 * Large blocks are mapped one by one. Otherwise the C library would keep one cluster's mostly untouched buffers, and
 * spend time clearing them for the next.
 */
const MALLOC = { MALLOC_MMAP_THRESHOLD_: `${1 << 19}`, MALLOC_TRIM_THRESHOLD_: `${1 << 26}` };

/** `path` is below `dist/test`. Long files keep V8's defaults, unless they are simulations. */
export function childFlags(path: string): string[] {
  if (hasSlowSuffix(path) && !path.startsWith('sim/')) return CHILD_FLAGS;
  const own = Object.entries(TUNED_FLAGS_BY_PREFIX).find(([prefix]) => path.startsWith(prefix));
  return [...CHILD_FLAGS, ...TUNED_FLAGS, ...(own?.[1] ?? [])];
}

export function childEnvironment(effort: Effort): NodeJS.ProcessEnv {
  return {
    ...process.env,
    // Tests use their own CAs, and loading the system's triples the startup time of each process.
    NODE_EXTRA_CA_CERTS: undefined,
    SYNOD_CONTRACTS: '1',
    ...MALLOC,
    ...(effort === 'long' && { TEST_EFFORT: 'long' }),
  };
}
