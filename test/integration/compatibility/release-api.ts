/** Loads the public API of a built checkout, so that one program can use an earlier release beside this one. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import * as client from '../../../src/client/index.ts';
import * as recipes from '../../../src/client/recipes/index.ts';
import * as main from '../../../src/index.ts';

export type ReleaseApi = Pick<typeof main, 'kv' | 'openCluster'> & Pick<typeof client, 'openClient'> & typeof recipes;

export const THIS_RELEASE: ReleaseApi = { ...recipes, ...main, openClient: client.openClient };

/** Resolves with undefined for a release that has no recipes. */
export async function loadRelease(checkout: string): Promise<ReleaseApi | undefined> {
  const path = (entry: string): string => join(checkout, 'dist/src', entry, 'index.js');
  const recipesEntry = ['client/recipes', 'recipes'].find((entry) => existsSync(path(entry)));
  if (recipesEntry === undefined) return undefined;
  const modules = await Promise.all(
    [recipesEntry, 'client', ''].map((entry) => import(pathToFileURL(path(entry)).href)),
  );
  return Object.assign({}, ...modules);
}

/** Returns the highest rules that the release which is built in `checkout` can apply. */
export async function latestRulesOf(checkout: string): Promise<number> {
  const rules = join(checkout, 'dist/src/base/rules.js');
  return existsSync(rules) ? (await import(pathToFileURL(rules).href)).LATEST_RULES : 0;
}
