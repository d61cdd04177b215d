/** The versions of the tutorial's wallet, with which the other pages of the manual teach too. */
import { readFileSync } from 'node:fs';
import { transformSync } from 'esbuild';

/** Returns the TypeScript source of each version, the oldest first. */
export function walletSources(): string[] {
  const page = readFileSync(new URL('../../../src/docs/tutorial.md', import.meta.url), 'utf8');
  return [...page.matchAll(/```ts\n(\/\/ wallet\.ts\n.*?)```/gs)].map(([, text]) => text);
}

/** Returns each version as JavaScript, which every supported release of Node.js can load. */
export function compiledWallets(): string[] {
  return walletSources().map((source) => transformSync(source, { loader: 'ts', target: 'node20' }).code);
}
