/** Reads the report of declarations as trees of members. It does not evaluate types. */
import jsTokens from 'js-tokens';
import { tierOf } from './declaration-file.ts';

/** What the text of a declaration or member mentions. */
export interface Shape {
  /**
   * The members of its object types. Its string literals and built-in types, such as `'auto'` and `number`, count as
   * members too, and so does a function's result.
   */
  members: Member[];
  /** The names outside its object types, some of which refer to declarations. */
  references: string[];
  /** The number of arguments that a call needs, if this is a function. */
  arity?: number | undefined;
}

export interface Member extends Shape {
  name: string;
  /** The declaration that contains the member. */
  owner: string;
  isRequired: boolean;
  tier: string;
}

export interface Declaration extends Shape {
  /** The keyword, such as `interface`. */
  kind: string;
}

const HEAD = /^(?:abstract )?(class|const|function|interface|let|namespace|type) ([\w$]+)/;
/** A literal with a space is wording. */
const LEAF = /^(?:'\S+'|string|number|bigint|boolean|null|undefined|Date|URL|Uint8Array|Iterable|Promise)$/;
/** The lookahead rejects index signatures and mapped types. */
const MEMBER =
  /^(?:\/\*\*.*?\*\/ )?(?:(?:static|readonly|get|set|abstract) (?=[\w$'[]))*([\w$]+|'[^']*'|\[ [\w$. ]+ \](?<! in .*)) (\? )?[:(<]/;

/** Returns the declarations by name. Overloads, and declarations of different files, share one. */
export function parseDeclarations(report: string): Map<string, Declaration[]> {
  const declarations = new Map<string, Declaration[]>();
  for (const text of report.split(/\n(?=[a-z/])/).filter((each) => !/^[#/]/.test(each))) {
    const [head, kind, name] = HEAD.exec(text) ?? [];
    if (head === undefined) throw new Error(`The report has an unknown declaration: ${text}`);
    const tokens = [...jsTokens(text.slice(head.length))].map(({ value }) => value).filter((value) => value.trim());
    const locals = typeParameters(tokens);
    const shape = (kind === 'function' ? parseFunction : parseShape)(tokens, name, locals);
    const arity = kind === 'interface' || kind === 'class' ? undefined : arityOf(tokens);
    declarations.set(name, [...(declarations.get(name) ?? []), { kind, ...shape, arity }]);
  }
  return declarations;
}

/** Type parameters hide the declarations of the same name, such as `Command`. */
function typeParameters(tokens: readonly string[]): Set<string> {
  const names = new Set(tokens.filter((_, at) => tokens[at - 1] === 'infer'));
  let depth = 0;
  for (const [at, token] of tokens.entries()) {
    if (depth === 1 && /^[<,]$/.test(tokens[at - 1])) names.add(token);
    depth += token === '<' ? 1 : /^>+$/.test(token) ? -token.length : 0;
    if (depth === 0) break;
  }
  return names;
}

function parseShape(tokens: readonly string[], owner: string, locals: ReadonlySet<string>): Shape {
  const shape: Shape = { members: [], references: [] };
  let [depth, start] = [0, 0];
  for (const [at, token] of tokens.entries()) {
    if (token === '{' && ++depth === 1) start = at + 1;
    else if (token === '}') depth--;
    else if (token === ';' && depth === 1) {
      addMember(shape, tokens.slice(start, at), owner, locals);
      start = at + 1;
    } else if (depth > 0) continue;
    else if (LEAF.test(token))
      shape.members.push({ name: token, owner, isRequired: false, tier: 'stable', members: [], references: [] });
    else if (!locals.has(token) && !/^[:?]$/.test(tokens[at + 1] ?? '')) shape.references.push(token);
  }
  return shape;
}

const nestingOf = (token: string): number =>
  /^[<({[]$/.test(token) ? 1 : /^(?:>+|[)}\]])$/.test(token) ? -token.length : 0;

/** Counts the required parameters, if `tokens` follow the name of a function, or of something with a function's type. */
function arityOf(tokens: readonly string[]): number | undefined {
  let depth = 0;
  // The tokens of the outermost level, and those directly inside its first parentheses.
  let [outline, parameters] = ['', ''];
  for (const token of tokens) {
    const nesting = nestingOf(token);
    if (nesting < 0) depth += nesting;
    if (depth === 0) outline += /^>+$/.test(token) ? '>' : token;
    else if (depth === 1 && /^[^(]*\($/.test(outline)) parameters += token;
    if (nesting > 0) depth += nesting;
  }
  if (!/^(?:<>|[:=])*\(\)(?:$|[:;]|=>)/.test(outline)) return undefined;
  return parameters.split(',').filter((text) => /^(?!this:)[\w${}[\]]+:/.test(text)).length;
}

/** Keeps the result apart from the parameters, because both may have a member of the same name. */
function parseFunction(tokens: readonly string[], owner: string, locals: ReadonlySet<string>): Shape {
  let depth = 0;
  const end = tokens.findIndex((token, at) => {
    depth += Number(/^[({]$/.test(token)) - Number(/^[)}]$/.test(token));
    return depth === 0 && token === ')' && tokens[at + 1] === ':';
  });
  const shape = parseShape(tokens.slice(0, end), owner, locals);
  const result = parseShape(tokens.slice(end), owner, locals);
  shape.members.push({ name: 'the result', owner, isRequired: false, tier: 'stable', ...result });
  return shape;
}

/** A call signature, index signature or mapped type has no name, so its contents count as those of `shape`. */
function addMember(shape: Shape, tokens: readonly string[], owner: string, locals: ReadonlySet<string>): void {
  const text = tokens.join(' ');
  const [, name, optional] = MEMBER.exec(text) ?? [];
  if (name === undefined) {
    const { members, references } = parseShape(tokens, owner, locals);
    shape.members.push(...members);
    shape.references.push(...references);
    return;
  }
  const rest = tokens.slice(tokens.findIndex((token) => /^[:(<]$/.test(token)));
  const isProperty = rest[0] === ':' || text.includes(`get ${name} (`);
  const type = (isProperty ? parseShape : parseFunction)(rest, owner, locals);
  shape.members.push({
    name: name.replaceAll(' ', ''),
    owner,
    isRequired: !optional,
    tier: tierOf(text),
    ...type,
    arity: arityOf(rest),
  });
}
