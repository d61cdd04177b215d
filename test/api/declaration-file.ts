/**
 * Reads a `.d.ts` file as the compiler writes it: a top-level statement begins in the first column, and its further
 * lines are indented or begin with a closing bracket. A statement of an unknown form is an error, so none goes unreported.
 */
import jsTokens from 'js-tokens';

/** A name in another module. `from` is the import specifier. */
export interface Link {
  from: string | undefined;
  name: string;
  isTypeOnly: boolean;
}

export interface DeclarationFile {
  /** The statements that declare each local name. Overloads and merged declarations have several. */
  declarations: Map<string, string[]>;
  imports: Map<string, Link>;
  /** A link without `from` is to a local name. */
  exports: Map<string, Link>;
}

/** `@category Advanced` only groups stable names in the API reference. */
const TIER = /@(?:experimental|category (?!Advanced\b)\w+)\b/g;
const TIER_TAGS = { '@experimental': 'experimental', '@category Unpromised': 'unpromised' };
const DECLARATION =
  /^(export )?(?:declare )?(?:abstract )?(?:class|const|function|interface|let|namespace|type) ([\w$]+)/;
const LIST = /^(import|export) (type )?\{(.*)\}(?: from ['"](.*)['"])?;$/s;
const LEADING_TIER = /^\/\*\*.*\*\/\n/;

/** Returns the tier that the comment at the start of a declaration or member gives it. Without one, it is stable. */
export function tierOf(text: string): string {
  const [, tags] = /^\/\*\* (.*?) \*\//.exec(text) ?? [];
  return TIER_TAGS[tags as keyof typeof TIER_TAGS] ?? 'stable';
}

export function parseDeclarationFile(source: string): DeclarationFile {
  const file: DeclarationFile = { declarations: new Map(), imports: new Map(), exports: new Map() };
  for (const statement of withoutComments(source).split(/(?<!\*\/)\n(?=[^\s})\]>])/)) {
    const [tier = ''] = LEADING_TIER.exec(statement) ?? [];
    const code = statement.slice(tier.length);
    const [declaration, list] = [DECLARATION, LIST].map((form) => form.exec(code));
    if (declaration !== null) {
      const [, isExported, name] = declaration;
      const text = tier + code.replace(/^(?:export )?(?:declare )?/, '');
      file.declarations.set(name, [...(file.declarations.get(name) ?? []), text]);
      if (isExported) file.exports.set(name, { from: undefined, name, isTypeOnly: false });
    } else if (list !== null) addLinks(list, list[1] === 'import' ? file.imports : file.exports);
    else if (/^export (?:type )?\*/.test(code)) throw new Error(`List the exports by name, instead of: ${code}`);
    else if (code !== '') throw new Error(`The API report cannot read this statement: ${code}`);
  }
  return file;
}

function addLinks([, , isTypeList, items, from]: RegExpExecArray, links: Map<string, Link>): void {
  for (const [, isType, name, alias] of items
    .replace(/\/\*\*.*?\*\//g, '')
    .matchAll(/(type )?([\w$]+)(?: as ([\w$]+))?/g))
    links.set(alias ?? name, { from, name, isTypeOnly: !!(isTypeList ?? isType) });
}

/** Removes what callers cannot depend on: comments, apart from their tier tags, and the names of private members. */
function withoutComments(source: string): string {
  let code = '';
  for (const { type, value } of jsTokens(source)) {
    const tags = type === 'MultiLineComment' ? value.match(TIER)?.join(' ') : undefined;
    if (tags !== undefined && !Object.hasOwn(TIER_TAGS, tags))
      throw new Error(`"${tags}" is not a tier. Use at most one of ${Object.keys(TIER_TAGS).join(', ')}.`);
    if (tags !== undefined) code += `/** ${tags} */`;
    else if (!type.endsWith('Comment')) code += value;
  }
  return code
    .split(/\r?\n/)
    .map((line) => line.trimEnd())
    .filter((line) => line !== '' && !/^ +private (?!constructor)/.test(line))
    .join('\n');
}
