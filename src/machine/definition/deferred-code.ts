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

/** The variables through which a handler reaches its state and context. */
class Handles {
  readonly #tokens: FunctionTokens;
  readonly #isStore: boolean;
  readonly #state: string[];
  readonly #context: string[];
  /** These two, and the variables of the handler's body whose values use them. */
  readonly #names: Set<string>;

  constructor(tokens: FunctionTokens, isStore: boolean) {
    const { parameters, body } = tokens.head();
    this.#tokens = tokens;
    this.#isStore = isStore;
    [this.#state = [], , this.#context = []] = parameters;
    this.#names = new Set([...this.#state, ...this.#context]);
    for (const [from, to] of tokens.declarationsOf(body))
      if (tokens.usesOf(this.#names, [from, to]).length > 0)
        for (const name of tokens.namesOf(from)) this.#names.add(name);
  }

  /** Returns the indexes at which a function uses them. Minifiers give its own variables the same names. */
  usesIn(span: Span): number[] {
    return this.#tokens.usesOf(this.#names.difference(this.#tokens.declaredIn(span)), span);
  }

  /** False if the use at `at` only reads a value. */
  mayChange(at: number): boolean {
    const tokens = this.#tokens;
    const { all } = tokens;
    let end = at + 1;
    while (all[end] === '[' || tokens.isMember(end) || tokens.isMember(end + 1)) end = tokens.after(end);
    const isState = this.#state.includes(all[at]);
    if (isState && this.#isStore) return !['get', 'list', 'ttlMs'].includes(all[at + 2]);
    if (all[end] === '(') return end === at + 1 || (end === at + 3 && this.#context.includes(all[at]));
    return isState && ASSIGNS.test(all[end] ?? '');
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
  const handles = new Handles(tokens, isStore);
  let loggerEnd = 0;
  for (let at = 0; at < all.length; at++) {
    if (all[at] === '(') {
      const callee = calleeOf(tokens, at);
      // Bundlers add to a name.
      if (all[callee.at]?.includes('unreplicated')) at = tokens.after(at) - 1;
      else if (!callee.isMethod && TAKES_NOTHING.test(all.slice(at + 1, at + 7).join(' ')))
        loggerEnd = Math.max(loggerEnd, tokens.after(at));
    } else if (all[at] === 'async' && tokens.isVariable(at)) {
      const [from, to] = tokens.functionAt(at);
      if (!all.slice(from, to).some((_, i) => isAwait(tokens, from + i))) continue;
      const isCalled = all[to] === '(' || (all[to] === ')' && all[to + 1] === '(');
      const mayRead = at < loggerEnd || isCalled;
      if (handles.usesIn([from, to]).some((use) => !mayRead || handles.mayChange(use))) return true;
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
