/** Defines a mutation: its file, its change, and the tests that must detect it. */
export interface Mutation {
  file: string;
  /** This text must occur exactly once in the compiled file. */
  find: string;
  replace: string;
  why: string;
  /** Test files that CI runs, each by a part of its path. One of them must detect the mutation. */
  killers: readonly string[];
  /** Long searches, one of which must find the mutation too. The release check shows in this way that they work. */
  searches?: readonly string[];
}

/** The search that stands for seeds of the simulator. */
export const SIM: readonly string[] = ['sim'];

/** `file` is a path under src, without its extension. */
export function m(
  file: string,
  find: string,
  replace: string,
  why: string,
  killers: readonly string[],
  searches: readonly string[] = [],
): Mutation {
  return { file: `src/${file}.js`, find, replace, why, killers, searches };
}
