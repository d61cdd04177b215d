/** Defines a mutation: its file, its change, and the tests that must detect it. */
export interface Mutation {
  file: string;
  /** This text must occur exactly once in the compiled file. */
  find: string;
  replace: string;
  why: string;
  killers: readonly string[];
}

/** `file` is a path under src, without its extension. */
export function m(file: string, find: string, replace: string, why: string, killers: readonly string[]): Mutation {
  return { file: `src/${file}.js`, find, replace, why, killers };
}
