/** The tutorial, and the versions of its wallet, with which the other pages of the manual teach too. */
import { readFileSync } from 'node:fs';
import { transformSync } from 'esbuild';

const read = (page: string): string => readFileSync(new URL(`../../../src/docs/${page}.md`, import.meta.url), 'utf8');

/** Returns the tutorial, followed by the section of another page that gives its wallet a second version. */
export function tutorialText(): string {
  const sections = read('changing-a-machine').split(/^## /m);
  return read('tutorial') + sections.find((section) => section.startsWith('A second version\n'));
}

/** Returns the TypeScript source of each version, the oldest first. */
export function walletSources(): string[] {
  return [...tutorialText().matchAll(/```ts\n(\/\/ wallet\.ts\n.*?)```/gs)].map(([, text]) => text);
}

/** Returns each version as JavaScript. */
export function compiledWallets(): string[] {
  return walletSources().map((source) => transformSync(source, { loader: 'ts' }).code);
}
