/** Finds the relative imports of a source text: JavaScript or TypeScript, as an ES module or in CommonJS. */
import jsTokens from 'js-tokens';

const SKIPPED = /^(?:WhiteSpace|LineTerminatorSequence|\w+Comment)$/;
/** A string or a template without substitutions. No other token begins and ends with the same quote. */
const RELATIVE_PATH = /^(['"`])\.\.?(?:\/.*)?\1$/;
/** Tokenizing is slow, so a text must first match both of these. A comment may separate the keyword from the path. */
const MAY_HAVE_PATH = /['"`]\.\.?[/'"`]/;
const MAY_IMPORT = /\b(?:from|import|require)[\s(]*(?:['"`]\.|\/[/*])/;
/**
 * The tokenizer reads JavaScript, where the slash in TypeScript's `total! / 2` begins a regular expression. Such a `!` is
 * therefore replaced by a white space that no path contains.
 */
const NON_NULL = /(?<=[\p{ID_Continue}$)\]])!(?=\s*\/)/gu;
const HIDDEN = '\ufeff';
const PROMISE_METHODS: readonly string[] = ['then', 'catch', 'finally'];

/** Returns the tokens of JavaScript, without white space and comments. */
function tokensOf(source: string): string[] {
  const tokens: string[] = [];
  try {
    for (const { type, value } of jsTokens(source)) if (!SKIPPED.test(type)) tokens.push(value);
  } catch (error) {
    // A literal of many megabytes overflows the stack of V8's regular expressions. The imports before it still count.
    if (!(error instanceof RangeError)) throw error;
  }
  return tokens;
}

/** True for `import type … from` and `export type … from`, but not for a default import that is named `type`. */
const declaresTypes = (tokens: readonly string[], keyword: number, from: number): boolean =>
  tokens[keyword + 1] === 'type' && keyword + 2 < from && tokens[keyword + 2] !== ',';

/** True for a type that is written with `import(…)`. A dynamic import differs, because it returns a promise. */
const namesType = (tokens: readonly string[], path: number): boolean =>
  tokens[path - 3] === 'typeof' || (tokens[path + 2] === '.' && !PROMISE_METHODS.includes(tokens[path + 3]));

/** `keyword` is the index of the last `import` or `export` before the token `path`. */
function isLoaded(tokens: readonly string[], path: number, keyword: number): boolean {
  const before = tokens[path - 1];
  if (before === 'from') return !declaresTypes(tokens, keyword, path - 1);
  if (before !== '(') return before === 'import';
  return tokens[path - 2] === 'require' || (tokens[path - 2] === 'import' && !namesType(tokens, path));
}

/** Returns the literal relative paths that `source` imports or requires. Imports of types do not count. */
export function relativeImports(source: string): string[] {
  if (!MAY_HAVE_PATH.test(source) || !MAY_IMPORT.test(source)) return [];
  const tokens = tokensOf(source.replace(NON_NULL, HIDDEN));
  const paths: string[] = [];
  let keyword = 0;
  for (const [at, token] of tokens.entries()) {
    if (token === 'import' || token === 'export') keyword = at;
    else if (RELATIVE_PATH.test(token) && isLoaded(tokens, at, keyword))
      paths.push(token.slice(1, -1).replaceAll(HIDDEN, '!'));
  }
  return paths;
}
