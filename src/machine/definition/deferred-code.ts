/**
 * Finds `await` in the source of a handler. A handler cannot be `async`, so the word marks code that runs after the command
 * has been committed, and whose writes would be lost. Only inside `unreplicated` is that intended.
 */
import { readFileSync } from 'node:fs';
import { SynodError } from '../../base/errors.ts';
import { readCode } from '../environment/pinned-code.ts';
import { tokensOf } from '../environment/relative-imports.ts';
import { type AnyDefinition, isTable } from './machine-definition.ts';

const OPTIONS = ['apply', 'query', 'onMessage', 'onTimer', 'onReturn', 'migrations'] as const;
/** Matches a function without white space around its parameters, the first of which has at most three characters. */
const MINIFIED = /^(?:[\w$]{1,3}=>|[^(=]*\((?![\w$]{4})[^\s)]*\)(?:=>|\{))\S/;
/** Matches the tokens that begin a function without parameters. */
const TAKES_NOTHING = /^(?:async )?(?:function (?:[\w$]+ )?)?\( \) /;
const NAME = /^[\p{ID_Start}$_]/u;
/** After these tokens, `await` names a field. An operator would need an operand. */
const ENDS_NAME = [':', '=', ';', '}'];

/** Returns the index of the parenthesis that closes the one at `open`. */
function closing(tokens: readonly string[], open: number): number {
  let at = open;
  for (let depth = 1; depth > 0 && ++at < tokens.length;)
    depth += Number(tokens[at] === '(') - Number(tokens[at] === ')');
  return at;
}

const isMember = (tokens: readonly string[], at: number): boolean => tokens[at - 1] === '.' || tokens[at - 1] === '?.';

function isKeyword(tokens: readonly string[], at: number): boolean {
  if (tokens[at - 1] === 'for') return true;
  const isMethod = tokens[at + 1] === '(' && tokens[closing(tokens, at + 1) + 1] === '{';
  return !isMethod && !isMember(tokens, at) && !ENDS_NAME.includes(tokens[at + 1]);
}

/** True if the parenthesis at `open` begins the arguments of `unreplicated`. */
function callsUnreplicated(tokens: readonly string[], open: number, mayBeRenamed: () => boolean): boolean {
  // Compilers call an imported function as `(0, module.name)(…)`, and bundlers add to its name.
  const isImported = tokens[open - 1] === ')' && isMember(tokens, open - 2);
  const at = isImported || tokens[open - 1] === '?.' || tokens[open - 1] === ']' ? open - 2 : open - 1;
  const name = tokens[at] ?? '';
  if (name.includes('unreplicated')) return true;
  if (!isImported && (!NAME.test(name) || isMember(tokens, at) || name in globalThis)) return false;
  // In `return (async () => …)()`, the parentheses only group.
  return (
    TAKES_NOTHING.test(tokens.slice(open + 1, open + 7).join(' ')) &&
    tokens[closing(tokens, open) + 1] !== '(' &&
    mayBeRenamed()
  );
}

/**
 * True if a function's source has the keyword `await` outside `unreplicated`. If `mayBeRenamed` returns true, any function
 * that is called like `unreplicated` may be an alias or a wrapper of it.
 */
export function awaits(source: string, mayBeRenamed: () => boolean): boolean {
  // A minifier moves other functions into a handler, such as an asynchronous logger that is used once.
  if (!source.includes('await') || MINIFIED.test(source)) return false;
  const tokens = tokensOf(source);
  for (let at = 0; at < tokens.length; at++) {
    if (tokens[at] === '(' && callsUnreplicated(tokens, at, mayBeRenamed)) at = closing(tokens, at);
    else if (tokens[at] === 'await' && isKeyword(tokens, at)) return true;
  }
  return false;
}

/** False only if the module at `href` and the files that it imports can be read, and none has the word. */
function mentionsUnreplicated(href: string): boolean {
  try {
    const paths = Object.keys(readCode(href).hashes);
    return paths.length === 0 || paths.some((path) => readFileSync(path).includes('unreplicated'));
  } catch {
    return true;
  }
}

/** Throws ERR_SYNOD_MACHINE_MODULE if a handler of the machine that the module at `href` defines has deferred code. */
export function refuseAwait(definition: AnyDefinition, href: string): void {
  let mentions: boolean | undefined;
  const mayBeRenamed = (): boolean => (mentions ??= mentionsUnreplicated(href));
  for (const option of OPTIONS) {
    const given: unknown = definition[option];
    for (const [type, handler] of isTable(given) ? Object.entries(given as object) : [[undefined, given]])
      if (typeof handler === 'function' && awaits(Function.prototype.toString.call(handler), mayBeRenamed))
        throw deferredCode(type === undefined ? option : `${option}.${type}`);
  }
}

const deferredCode = (path: string): SynodError =>
  new SynodError(
    'ERR_SYNOD_MACHINE_MODULE',
    `defineMachine: ${path} has an await. The code after it would run when the call has already succeeded, and could change ` +
      'nothing. Remove async and await, because state and context are synchronous, or wrap a logger in unreplicated(). If the ' +
      'machine already has data, its logged commands must keep their results: move the async function out of the handler as ' +
      'it is, and correct it in a new version of the machine.',
  );
