/**
 * Finds the promises that a machine's own code makes during a call. They fail it, because the work that they defer would
 * come after the commit, and an exception that they hold would leave half a command.
 *
 *   own code ─▶ a promise                                    counts
 *   own code ─▶ a library's function ─▶ a new promise        counts, as for every `async` function
 *   own code ─▶ a library's function ─▶ `then` or `catch`    does not count
 *   a library ─▶ its function ─▶ a promise                   does not count
 *
 * The verdict must be the same on all replicas. The fate of a promise therefore decides nothing, because it may depend on
 * I/O. Neither does a library's own work: a tracer makes a promise when its buffer is full, which each replica reaches at
 * another command.
 */
import { type CallSiteObject, getCallSites } from 'node:util';
import { OWN_PROMISES_FROM } from '../../base/rules.ts';
import { withStacks } from './mistakes.ts';
import { ownPackagesOf, packageOf } from './own-code.ts';
import { isFollower } from './promise-chains.ts';

/** The frames of `nearestSites`, `OwnPromises.note` and the hook. */
const WATCH_FRAMES = 3;
/** Each frame takes time, so the first attempt has room for just the function, its caller and Node's list of hooks. */
const FRAME_COUNTS = [WATCH_FRAMES + 3, 200];
const UNMAPPED = { sourceMap: false };

/** False for generated code, which belongs to its caller, and for the frames that only some threads have. */
const isProgram = ({ scriptName, functionName }: CallSiteObject): boolean =>
  scriptName !== '' && scriptName !== 'node:internal/promise_hooks' && !isFollower(functionName);

/**
 * Returns the function that is making a promise, and its caller. Unlike an error's stack, `getCallSites` depends on nothing
 * that a program or a preload can set. It omits built-in functions, and includes those that the optimizer has inlined.
 */
function nearestSites(): CallSiteObject[] {
  for (const count of FRAME_COUNTS) {
    const sites = getCallSites(count, UNMAPPED).slice(WATCH_FRAMES).filter(isProgram);
    if (sites.length >= 2) return sites.slice(0, 2);
  }
  return [];
}

const placeOf = ({ scriptName, lineNumber, columnNumber }: CallSiteObject): string =>
  `${scriptName}:${lineNumber}:${columnNumber}`;

/** A method whose name is a number is the step of a migration. */
const nameOf = (name: string): string => name.replace(/^\d+$/, 'migrations[$&]');

/** The remedy precedes the path, because the report of a stopped shard is cut short. */
const describe = ({ functionName }: CallSiteObject, own: CallSiteObject): string =>
  `${functionName === '' ? 'A function' : `The function ${nameOf(functionName)}`} is async or makes a promise, but a machine must be ` +
  `synchronous. Remove async, await and then, or wrap a logger in unreplicated(). See ${own.scriptName}.`;

/** The promises of one instance of a machine. */
export class OwnPromises {
  readonly #packages: ReadonlySet<string>;
  readonly #warn: (mistake: TypeError) => void;
  readonly #warnedPlaces = new Set<string>();
  #isEnforced = false;
  /** Under earlier rules, it holds only the mistakes of new places. */
  #mistakes: TypeError[] | undefined = undefined;

  /** Under earlier rules, `warn` receives each place that would fail a call, once. */
  constructor(definition: object, warn: (mistake: TypeError) => void) {
    this.#packages = ownPackagesOf(definition);
    this.#warn = warn;
  }

  begin(rules: number): void {
    this.#isEnforced = rules >= OWN_PROMISES_FROM;
  }

  /** The error that fails the current call, if it has one. */
  get failure(): TypeError | undefined {
    return this.#isEnforced ? this.#mistakes?.[0] : undefined;
  }

  /** Judges a new promise. `hook` must be the direct caller. `isChained` is true after `then` or `await`. */
  note(isChained: boolean, hook: (...given: never[]) => void): void {
    if (this.failure !== undefined) return;
    const sites = nearestSites().slice(0, isChained ? 1 : 2);
    const own = sites.find(({ scriptName }) => this.#packages.has(packageOf(scriptName)));
    if (own === undefined || !(this.#isEnforced || this.#isNewPlace(sites, isChained))) return;
    const mistake = new TypeError(describe(sites[0], own));
    (this.#mistakes ??= []).push(mistake);
    withStacks(() => Error.captureStackTrace(mistake, hook));
  }

  /** The `await` and `catch` that follow a mistake need no warnings of their own. */
  #isNewPlace(sites: readonly CallSiteObject[], isChained: boolean): boolean {
    const place = sites.map(placeOf).join(' ');
    if (this.#warnedPlaces.has(place)) return false;
    this.#warnedPlaces.add(place);
    return !isChained || this.#mistakes === undefined;
  }

  end(): void {
    if (this.#mistakes !== undefined) this.#report(this.#mistakes);
  }

  #report(mistakes: readonly TypeError[]): void {
    this.#mistakes = undefined;
    if (!this.#isEnforced) for (const mistake of mistakes) this.#warn(mistake);
  }
}
