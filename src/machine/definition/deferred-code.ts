/**
 * Finds an `async` function in the source of a handler that has `await`, and uses the handler's state or context. Its rest
 * would run after the command has been committed, so its writes would be lost.
 *
 * The word alone is not enough, because a minifier moves other functions into a handler, such as a logger that is used once.
 */
import { SynodError } from '../../base/errors.ts';
import { FunctionTokens, type Span } from './function-tokens.ts';
import { type AnyDefinition, isTable } from './machine-definition.ts';

const OPTIONS = ['apply', 'query', 'onMessage', 'onTimer', 'onReturn', 'migrations'] as const;
/** Matches the tokens that begin a function without parameters. */
const TAKES_NOTHING = /^(?:async )?(?:function (?:[\w$]+ )?)?\( \) /;
/** After these tokens, `await` names a field. An operator would need an operand. */
const ENDS_NAME = [':', '=', ';', '}'];
const ASSIGNS = /^(?:\+\+|--|(?:[-+*/%&|^?]*|<<|>>>?)=)$/;
/** The methods that change an array, a map, a set or a date. */
const MUTATES = /^(?:push|pop|shift|unshift|splice|sort|reverse|fill|add|delete|clear|set\w*)$/;
const STATE_READS = ['get', 'list', 'ttlMs'];
/** The members of a context that are no functions. */
const CONTEXT_DATA = ['key', 'partition', 'sender', 'version', 'options', 'logTimeMs'];

function isAwait(tokens: FunctionTokens, at: number): boolean {
  const { all } = tokens;
  if (all[at] !== 'await') return false;
  const isMethod = all[at - 1] !== 'for' && all[at + 1] === '(' && all[tokens.after(at + 1)] === '{';
  return !isMethod && !tokens.isMember(at) && !ENDS_NAME.includes(all[at + 1]);
}

/** Returns the index of the name of the function that the parenthesis at `open` calls, and whether that is a method. */
function calleeOf(tokens: FunctionTokens, open: number): { at: number; isMethod: boolean } {
  // Compilers call an imported function as `(0, module.name)(…)`.
  const isImported = tokens.all[open - 1] === ')';
  const at = isImported || ['?.', ']'].includes(tokens.all[open - 1]) ? open - 2 : open - 1;
  return { at, isMethod: !isImported && !tokens.isVariable(at) };
}

/** The variables through which one `async` function of a handler can reach the state and the context. */
class Handles {
  readonly #tokens: FunctionTokens;
  readonly #span: Span;
  readonly #isStore: boolean;
  readonly #state: string[];
  readonly #context: string[];
  /** These two, and the variables of the enclosing blocks whose values use them. */
  readonly #names: Set<string>;
  /** Those of `#names` that hold only data, such as the routing key or a copy of a stored value. */
  readonly #data: Set<string>;
  /** Minifiers give the function's own variables the same names. */
  readonly #own: Set<string>;

  constructor(tokens: FunctionTokens, span: Span, isStore: boolean) {
    this.#tokens = tokens;
    this.#span = span;
    this.#isStore = isStore;
    this.#own = tokens.declaredIn(span);
    const { parameters } = tokens.head();
    [this.#state = [], , this.#context = []] = parameters.map((at) => tokens.namesOf(at));
    this.#names = new Set([...this.#state, ...this.#context]);
    this.#data = new Set(tokens.namesFrom(parameters[2], CONTEXT_DATA));
    for (const declaration of tokens.groupsAround(span[0]).flatMap((open) => tokens.declarationsOf(open)))
      this.#follow(declaration);
  }

  #follow([from, to]: Span): void {
    const tokens = this.#tokens;
    const uses = tokens.usesOf(this.#names, [from, to]);
    if (uses.length === 0) return;
    const isData = uses.every((at) => this.#yieldsData(at));
    for (const name of tokens.namesOf(from)) {
      this.#names.add(name);
      if (isData || tokens.namesFrom(from, CONTEXT_DATA).includes(name)) this.#data.add(name);
      else this.#data.delete(name);
    }
  }

  #yieldsData(at: number): boolean {
    const [name, member] = [this.#tokens.all[at], this.#tokens.isMember(at + 2) ? this.#tokens.all[at + 2] : ''];
    if (this.#state.includes(name)) return this.#isStore && STATE_READS.includes(member);
    return this.#data.has(name) || (this.#context.includes(name) && CONTEXT_DATA.includes(member));
  }

  /** Returns the indexes at which the function uses them, except where it only reads data. */
  uses(): number[] {
    const uses = this.#tokens.usesOf(this.#names.difference(this.#own), this.#span);
    return uses.filter((at) => !this.#data.has(this.#tokens.all[at]) || this.mayChange(at, true));
  }

  /** True if the function changes what a loop or a callback has taken from a plain state. */
  changesPart(isCallback: boolean): boolean {
    const tokens = this.#tokens;
    const [from] = this.#span;
    const statement = tokens.split(tokens.head().body, [';', ',']).find(([, end]) => end > from);
    const before: Span = [statement?.[0] ?? 0, from];
    if (this.#isStore || tokens.usesOf(this.#names, before).length === 0) return false;
    const parts = tokens.declaredIn(before).difference(this.#own);
    const parameter = from + (tokens.all[from + 1] === 'function' ? 2 : 1);
    if (isCallback) for (const name of tokens.namesOf(parameter)) parts.add(name);
    return tokens.usesOf(parts, this.#span).some((at) => tokens.isMember(at + 2) && this.mayChange(at));
  }

  /** False if the use at `at` only reads a value. A change of an object counts if `countsObjects` is true. */
  mayChange(at: number, countsObjects = !this.#isStore): boolean {
    const tokens = this.#tokens;
    const { all } = tokens;
    if (this.#isStore && this.#state.includes(all[at])) return !STATE_READS.includes(all[at + 2]);
    let end = at + 1;
    while (all[end] === '[' || tokens.isMember(end) || tokens.isMember(end + 1)) end = tokens.after(end);
    if (all[end] === '(' && (end === at + 1 || (end === at + 3 && this.#context.includes(all[at])))) return true;
    if (!countsObjects) return false;
    if (all[end] === '(') return MUTATES.test(all[end - 1]);
    return ASSIGNS.test(all[end] ?? '') || ['++', '--', 'delete'].includes(all[at - 1]);
  }
}

/**
 * True if a handler's source has such a function outside `unreplicated`. A function that only reads is accepted in the two
 * places where minified code has a logger: where it is called at once, and in a call with the form of `unreplicated`.
 */
export function defers(source: string, isStore: boolean): boolean {
  if (!source.includes('await')) return false;
  const tokens = new FunctionTokens(source);
  const { all } = tokens;
  let loggerEnd = 0;
  for (let at = 0; at < all.length; at++) {
    if (all[at] === '(') {
      const callee = calleeOf(tokens, at);
      // Bundlers add to a name.
      if (all[callee.at]?.includes('unreplicated')) at = tokens.after(at) - 1;
      else if (!callee.isMethod && TAKES_NOTHING.test(all.slice(at + 1, at + 7).join(' ')))
        loggerEnd = Math.max(loggerEnd, tokens.after(at));
    } else if (all[at] === 'async' && tokens.isVariable(at)) {
      const [from, to] = tokens.expressionAt(at, true);
      if (!all.slice(from, to).some((_, i) => isAwait(tokens, from + i))) continue;
      const isCalled = all[to] === '(' || (all[to] === ')' && all[to + 1] === '(');
      const mayRead = at < loggerEnd || isCalled;
      const handles = new Handles(tokens, [from, to], isStore);
      if (handles.uses().some((use) => !mayRead || handles.mayChange(use))) return true;
      if (handles.changesPart(!isCalled)) return true;
    }
  }
  return false;
}

/** Throws ERR_SYNOD_MACHINE_MODULE if a handler of the machine has deferred code. */
export function refuseAwait(definition: AnyDefinition): void {
  const isStore = definition.state === 'store';
  for (const option of OPTIONS) {
    const given: unknown = definition[option];
    for (const [type, handler] of isTable(given) ? Object.entries(given as object) : [[undefined, given]])
      if (typeof handler === 'function' && defers(Function.prototype.toString.call(handler), isStore))
        throw deferredCode(type === undefined ? option : `${option}.${type}`);
  }
}

const deferredCode = (path: string): SynodError =>
  new SynodError(
    'ERR_SYNOD_MACHINE_MODULE',
    `defineMachine: ${path} has an await in a function that uses its state or context. The code after it would run when the ` +
      'call has already succeeded, and could change nothing. Remove async and await, because state and context are ' +
      'synchronous, or wrap a logger in unreplicated(). If the machine already has data, its logged commands must keep their ' +
      'results: move the async function out of the handler, pass it what it uses, and correct it in a new version of the machine.',
  );
