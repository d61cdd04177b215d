/** Removes the doc comments of class members from a bundle. esbuild keeps them, and they are a seventh of its size. */
import { transformSync } from 'esbuild';

const DOC_COMMENT = /^ +\/\*\*[\s\S]*?\*\/\n/gm;

const minified = (code: string): string => transformSync(code, { minifyWhitespace: true }).code;

/** Returns the code unchanged if a match is not a comment, as in a template literal. */
export function withoutDocComments(code: string): string {
  const shorter = code.replace(DOC_COMMENT, '');
  return shorter === code || minified(shorter) === minified(code) ? shorter : code;
}
