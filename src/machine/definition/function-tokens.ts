/** The tokens of a function's source, with as much of its structure as brackets show. */
import { tokensOf } from '../environment/relative-imports.ts';

/** The tokens from `from` up to, but without, `to`. */
export type Span = readonly [from: number, to: number];

const NAME = /^[\p{ID_Start}$_]/u;
const OPENS = ['(', '[', '{'];
const CLOSES = [')', ']', '}'];
const DECLARES = ['const', 'let', 'var', 'using', 'function'];
/** In a pattern, a variable follows one of these. Any other name belongs to a default value. */
const PRECEDES_VARIABLE = [...OPENS, ',', ':', '...'];
/** Matches a name, a literal or a closing bracket. */
const ENDS_OPERAND = /(?:[\p{ID_Continue}$'"`)\]}]|\+\+|--)$/u;
/** A line break after one of these words ends no statement. */
const CONTINUES = /^(?:await|new|typeof|void|delete|in|instanceof|function)$/;

export class FunctionTokens {
  readonly all: readonly string[];
  /** The index of the closing bracket, for each opening one. */
  readonly #closings = new Map<number, number>();
  readonly #lineStarts = new Set<number>();

  constructor(source: string) {
    this.all = tokensOf(source, this.#lineStarts);
    const open: number[] = [];
    for (const [at, token] of this.all.entries()) {
      if (OPENS.includes(token)) open.push(at);
      else if (CLOSES.includes(token)) this.#closings.set(open.pop() ?? -1, at);
    }
  }

  /** Returns the index after the token at `at`, or after its whole group if it opens one. */
  after(at: number): number {
    return (this.#closings.get(at) ?? at) + 1;
  }

  /** Returns the opening brackets of the groups that hold the token at `at`, the outermost first. */
  groupsAround(at: number): number[] {
    return [...this.#closings.keys()].filter((open) => open < at && at < this.after(open)).reverse();
  }

  isMember(at: number): boolean {
    return this.all[at - 1] === '.' || this.all[at - 1] === '?.';
  }

  /** True for a name that is neither that of a member nor the key in an object. */
  isVariable(at: number): boolean {
    const isKey = this.all[at + 1] === ':' && (this.all[at - 1] === '{' || this.all[at - 1] === ',');
    return NAME.test(this.all[at] ?? '') && !this.isMember(at) && !isKey;
  }

  /** Returns the indexes of the span's variables that are among `names`. */
  usesOf(names: ReadonlySet<string>, [from, to]: Span): number[] {
    const uses: number[] = [];
    for (let at = from; at < to; at++) if (names.has(this.all[at]) && this.isVariable(at)) uses.push(at);
    return uses;
  }

  /** Splits the content of the group at `open`, at the separators that no inner group holds. */
  split(open: number, separators: readonly string[]): Span[] {
    const parts: Span[] = [];
    const end = this.after(open) - 1;
    for (let at = open + 1, from = at; at <= end; at = this.after(at)) {
      if (at < end && !separators.includes(this.all[at])) continue;
      parts.push([from, at]);
      from = at + 1;
    }
    return parts;
  }

  /** Returns the variables that the name or pattern at `at` declares. */
  namesOf(start: number): string[] {
    const at = this.all[start] === '...' ? start + 1 : start;
    const isDeclared = (each: number): boolean => each === at || PRECEDES_VARIABLE.includes(this.all[each - 1]);
    return this.all.slice(at, this.after(at)).filter((_, i) => this.isVariable(at + i) && isDeclared(at + i));
  }

  /** Returns the variables that the object pattern at `open` takes from these properties. */
  namesFrom(open: number, keys: readonly string[]): string[] {
    if (this.all[open] !== '{') return [];
    const taken = this.split(open, [',']).filter(([from]) => keys.includes(this.all[from]));
    return taken.flatMap(([from]) => this.namesOf(this.all[from + 1] === ':' ? from + 2 : from));
  }

  /** Returns the variables that any scope within the span declares or assigns. */
  declaredIn([from, to]: Span): Set<string> {
    const names = new Set<string>();
    for (let at = from; at < to; at++) {
      const [before, token, next] = [this.all[at - 1], this.all[at], this.all[this.after(at)]];
      const isParameters = token === '(' && next === '{' && !['if', 'for', 'while', 'switch', 'await'].includes(before);
      const isIndex = token === '[' && before !== ',';
      if (isParameters || next === '=>' || DECLARES.includes(before) || (next === '=' && !isIndex))
        for (const name of this.namesOf(at)) names.add(name);
    }
    return names;
  }

  /** True if the token at `at` follows a complete expression. In code without semicolons, it begins the next statement. */
  #endsExpression(at: number): boolean {
    const token = this.all[at];
    if (token === undefined || [...CLOSES, ',', ';'].includes(token)) return true;
    if (!this.#lineStarts.has(at) || ['in', 'instanceof'].includes(token)) return false;
    return (
      NAME.test(token) &&
      ENDS_OPERAND.test(this.all[at - 1]) &&
      (this.isMember(at - 1) || !CONTINUES.test(this.all[at - 1]))
    );
  }

  /** Returns the span of the expression that begins at `from`, or of its first function if `isFunction` is true. */
  expressionAt(from: number, isFunction: boolean): Span {
    for (let at = from; ;) {
      const isBody = this.all[at] === '{' && (this.all[at - 1] === ')' || this.all[at - 1] === '=>');
      at = this.after(at);
      if ((isFunction && isBody) || this.#endsExpression(at)) return [from, at];
    }
  }

  /** Returns the indexes at which each parameter of the whole function and its body begin. */
  head(): { parameters: number[]; body: number } {
    if (this.all[1] === '=>') return { parameters: [0], body: 2 };
    let open = 0;
    while (open < this.all.length && this.all[open] !== '(') open = this.after(open);
    const end = this.after(open);
    const parameters = this.split(open, [',']).map(([from]) => from);
    return { parameters, body: this.all[end] === '=>' ? end + 1 : end };
  }

  /** Returns the declarations of the block at `open` itself, each from its name to the end of its value. */
  declarationsOf(open: number): Span[] {
    if (this.all[open] !== '{') return [];
    return this.split(open, [',', ';', ...DECLARES]).flatMap(([from]): Span[] => {
      const isFunction = this.all[from - 1] === 'function';
      return isFunction || this.all[this.after(from)] === '=' ? [this.expressionAt(from, isFunction)] : [];
    });
  }
}
