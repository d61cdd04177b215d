/** Loads the public API of a built checkout, so that one program can use an earlier release beside this one. */
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import * as client from '../../../src/client/index.ts';
import * as recipes from '../../../src/client/recipes/index.ts';
import * as main from '../../../src/index.ts';

export type ReleaseApi = Pick<
  typeof main,
  'kv' | 'openCluster' | 'openNode' | 'defineMachine' | 'combineMachines' | 'refusal' | 'structured' | 'unreplicated'
> &
  Pick<typeof client, 'openClient'> &
  typeof recipes;

export const THIS_RELEASE: ReleaseApi = { ...recipes, ...main, openClient: client.openClient };

const load = (checkout: string, path: string) => import(pathToFileURL(join(checkout, 'dist/src', path)).href);

export async function loadRelease(checkout: string): Promise<ReleaseApi> {
  const entries = ['client/recipes', 'client', ''].map((entry) => load(checkout, join(entry, 'index.js')));
  return Object.assign({}, ...(await Promise.all(entries)));
}

/** Returns the highest rules that the release which is built in `checkout` can apply. */
export async function latestRulesOf(checkout: string): Promise<number> {
  return (await load(checkout, 'base/rules.js')).LATEST_RULES;
}

/** A client of one release, and the nodes that it may use. A client needs nodes of its own release or a later one. */
export interface ClientSide {
  api: ReleaseApi;
  urls: readonly URL[];
}

/** Matches what a node logs if its replica differs from the others, or from its own log. */
export const DIVERGENCE = /diverge|differ|NONDETERMINISTIC/i;
