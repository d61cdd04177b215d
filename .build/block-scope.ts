/**
 * Moves the code of a bundle into a block. V8 assumes that an import and anything but a `const` at the top level may
 * change, so each use of a function, a class or a buffer would cost a load and a check. In a block, it treats every
 * binding without a second assignment as a constant.
 *
 *   import { a } from './chunk.js';          import { a as $in_a } from './chunk.js'; let $out_b;
 *   var b = new Uint8Array(a);         ─▶    { const a = $in_a; let b = new Uint8Array(a); $out_b = b; }
 *   export { b };                            export { $out_b as b };
 *
 * Imports and exports are copied once, so no module may export a variable that changes. Chunks have no import cycles.
 */
import jsTokens from 'js-tokens';

/** Matches the top-level statements that must change, in the form that esbuild emits. */
const STATEMENT = /^(?:var |import [^;]*;|export \{[^}]*\};)/gm;

/** Returns the entries of the list in a statement's braces. An entry without `as` has the same name twice. */
function namesIn(statement: string): [string, string][] {
  const list = statement.slice(statement.indexOf('{') + 1, statement.indexOf('}'));
  return [...list.matchAll(/([\w$]+)(?: as ([\w$]+))?/g)].map(([, name, alias = name]) => [name, alias]);
}

/** Returns the offsets of the keywords, which tell a statement from a line of a template or a comment. */
function keywordOffsets(code: string): Set<number> {
  const offsets = new Set<number>();
  let at = 0;
  for (const { value } of jsTokens(code)) {
    if (value === 'var' || value === 'import' || value === 'export') offsets.add(at);
    at += value.length;
  }
  return offsets;
}

export function inBlockScope(code: string): string {
  // A command's first line must stay in place.
  if (code.startsWith('#!')) return code;
  const keywords = keywordOffsets(code);
  const imports: string[] = [];
  const copies: string[] = [];
  const exported: [string, string][] = [];
  const body = code.replace(STATEMENT, (statement, at: number) => {
    if (!keywords.has(at)) return statement;
    if (statement === 'var ') return 'let ';
    const chunk = /\} from ("\.[^"]*");$/.exec(statement)?.[1];
    if (statement.startsWith('export')) exported.push(...namesIn(statement));
    // The exports of Node.js's own modules can be replaced, so their imports stay as they are.
    else if (chunk === undefined) imports.push(statement);
    else {
      const names = namesIn(statement);
      imports.push(`import { ${names.map(([name, local]) => `${name} as $in_${local}`).join(', ')} } from ${chunk};`);
      copies.push(...names.map(([, local]) => `const ${local} = $in_${local};`));
    }
    return '';
  });
  return [
    ...imports,
    ...exported.map(([, name]) => `let $out_${name};`),
    '{',
    ...copies,
    body.trim(),
    ...exported.map(([local, name]) => `$out_${name} = ${local};`),
    '}',
    `export { ${exported.map(([, name]) => `$out_${name} as ${name}`).join(', ')} };\n`,
  ].join('\n');
}
