/** Collects the mutations of all areas: every list that a file named `*mutations.ts` in this folder exports. */
import { readdirSync } from 'node:fs';
import type { Mutation } from './mutation.ts';

// The sources are listed, because the compiler never removes the output of a deleted file.
const names = readdirSync(new URL('../../../test/mutate/', import.meta.url)).filter((name) =>
  name.endsWith('mutations.ts'),
);
const modules: Record<string, readonly Mutation[]>[] = await Promise.all(
  names.sort().map((name) => import(`./${name.replace(/\.ts$/, '.js')}`)),
);

export const EVERY_MUTATION: readonly Mutation[] = modules.flatMap((exported) => Object.values(exported).flat());
