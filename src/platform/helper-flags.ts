/**
 * Keeps the application's preloads out of the threads that run none of its code: the stand-in, flush, snapshot and probe
 * threads. A tracing agent would take tens of megabytes in each.
 */

const PRELOAD = /(^|[\s"])(-r|--require|--import|--loader|--experimental[-_]loader)([\s="]|$)/;

/** Returns the options for such a thread. They are empty if it should inherit the flags of the calling thread. */
export function helperFlags(): { execArgv?: string[]; env?: NodeJS.ProcessEnv } {
  const { execArgv, env, versions } = process;
  // Yarn's Plug'n'Play and a loader of TypeScript are preloads without which Synod's own modules do not load.
  const needsPreloads = versions['pnp'] !== undefined || import.meta.url.endsWith('.ts');
  if (needsPreloads || env['SYNOD_THREAD_OPTIONS'] !== undefined) return {};
  const hasPreload = [...execArgv, env['NODE_OPTIONS'] ?? ''].some((flags) => PRELOAD.test(flags));
  return hasPreload ? { execArgv: [], env: { ...env, NODE_OPTIONS: '' } } : {};
}
