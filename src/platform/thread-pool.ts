/**
 * Creates thread pools for this package's modules. piscina is loaded on first use, because in a bundle it would fail
 * before Synod could explain that it must be external.
 */
import { createRequire } from 'node:module';
import type { Piscina } from 'piscina';

export type ThreadPool = Piscina;

export function makeThreadPool(options: ConstructorParameters<typeof Piscina>[0]): ThreadPool {
  const library = createRequire(import.meta.url)('piscina') as typeof import('piscina');
  // This variable keeps the application's preloads, from its command line or NODE_OPTIONS, out of the threads.
  const threadOptions = process.env['SYNOD_THREAD_OPTIONS'];
  if (threadOptions === undefined) return new library.Piscina(options);
  return new library.Piscina({ ...options, execArgv: [], env: { ...process.env, NODE_OPTIONS: threadOptions } });
}
