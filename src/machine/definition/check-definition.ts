/** Refuses a definition that has an unknown option, or one that cannot take effect. */
import { inspect, types } from 'node:util';
import type { Schema } from '../../api/codecs/codecs.ts';
import { kindsOf } from '../../api/kinds.ts';
import { MACHINE_NAME_LENGTH_MAX } from '../../api/machine-identity.ts';
import { unknownName } from '../../api/option-names.ts';
import { SynodError } from '../../base/errors.ts';
import { suggestName } from '../../base/suggest.ts';
import { isUndefinedIn } from '../../base/undefined-option.ts';
import { type AnyDefinition, isTable } from './machine-definition.ts';

/** Yields what is wrong, as a sentence without its full stop. Only the first is read, so each check may rely on those before it. */
type Problems = Generator<string, void>;

const STORE_OPTIONS = ['onMessage', 'onReturn', 'indexes', 'transactions'];
const PLAIN_OPTIONS = ['init', 'exportByKey', 'importByKey'];
const OPTIONS = [
  ...['name', 'version', 'codec', 'command', 'requiredVersion', 'mayGrow', 'state', 'apply', 'query', 'onTimer'],
  ...['migrations', ...STORE_OPTIONS, ...PLAIN_OPTIONS],
];
const FUNCTIONS = ['init', 'onTimer', 'onReturn', 'mayGrow', 'requiredVersion'];

const show = (value: unknown): string => inspect(value, { depth: 0, maxStringLength: 100, breakLength: Infinity });

/** Throws ERR_SYNOD_MACHINE_MODULE, with a message that begins with `where`. */
export function checkDefinition(definition: AnyDefinition, where = 'defineMachine'): void {
  for (const problem of problemsOf(definition))
    throw new SynodError('ERR_SYNOD_MACHINE_MODULE', `${where}: ${problem}.`);
}

/**
 * Checks a machine that is about to run. It may come from another copy of this package, and only now is it certain
 * that no `combineMachines` gives it a version.
 */
export function checkWholeMachine(definition: AnyDefinition): void {
  checkDefinition(definition);
  for (const kind of kindsOf(definition) ?? [])
    checkDefinition(kind.definition as AnyDefinition, `combineMachines: in the kind ${show(kind.prefix)}`);
  if ((definition.version ?? 0) === 0 && Object.keys(definition.migrations ?? {}).length > 0)
    throw new SynodError(
      'ERR_SYNOD_MACHINE_MODULE',
      'defineMachine: migrations never run without a version. Set version.',
    );
}

function* problemsOf(definition: AnyDefinition): Problems {
  if (!isTable(definition)) yield `expected an object with state and apply, got ${show(definition)}`;
  yield* unknownOptions(definition);
  yield* wrongIdentity(definition);
  yield* wrongState(definition);
  yield* wrongHandlers(definition);
  yield* wrongMigrations(definition);
  yield* wrongIndexes(definition);
}

function* unknownOptions(definition: AnyDefinition): Problems {
  // The methods of a class count too, although they are not enumerable.
  for (let owner: object = definition; owner === definition || isDerived(owner); owner = Object.getPrototypeOf(owner))
    for (const option of Object.getOwnPropertyNames(owner)) {
      const value: unknown = Reflect.get(definition, option);
      if (OPTIONS.includes(option) || option === 'constructor' || value === undefined) continue;
      if (option === 'since' || option === 'until')
        yield `${option} is an option of combineMachines. Pass it there, as in ${option}: { [prefix]: version }`;
      if ((value as Partial<Schema<unknown>> | null)?.['~standard']) yield `${option} is not an option. Use command`;
      const meant = suggestName(option, OPTIONS);
      yield `${option} is not an option. ${meant === undefined ? `The options are ${OPTIONS.join(', ')}` : `Use ${meant}`}`;
    }
}

/** False for null and for `Object.prototype` of any realm. */
const isDerived = (value: object | null): boolean => value !== null && Object.getPrototypeOf(value) !== null;

function* wrongIdentity(definition: AnyDefinition): Problems {
  const { name, version = 0, command } = definition;
  if (name !== undefined && (typeof name !== 'string' || name === '' || name.length > MACHINE_NAME_LENGTH_MAX))
    yield `name must be a string of 1 to ${MACHINE_NAME_LENGTH_MAX} characters, not ${show(name)}`;
  if (!Number.isSafeInteger(version) || version < 0) yield `version must be a whole number, not ${show(version)}`;
  if (command !== undefined && command?.['~standard'] === undefined) yield 'command must be a Standard Schema';
  for (const check of ['command', 'requiredVersion'])
    if (isUndefinedIn(definition, check)) yield `${check} is present but undefined. Omit it to do without that check`;
}

function* wrongState(definition: AnyDefinition): Problems {
  const isStore = definition.state === 'store';
  const transactions: unknown = Reflect.get(definition, 'transactions') ?? false;
  const has = (option: string): boolean => (Reflect.get(definition, option) ?? false) !== false;
  if (!isStore && (typeof definition.init !== 'function' || has('state'))) yield "give either init() or state: 'store'";
  for (const option of (isStore ? PLAIN_OPTIONS : STORE_OPTIONS).filter(has))
    yield isStore
      ? `a machine with state: 'store' has no ${option}()`
      : `${option} needs state: 'store'. Make the machine store-backed, or remove it`;
  if (transactions === 'partitioned' && !kindsOf(definition))
    yield "only combineMachines takes transactions: 'partitioned'. Move it there, with kinds: { '': machine }";
  if (typeof transactions !== 'boolean' && transactions !== 'partitioned')
    yield `transactions must be true or false, not ${show(transactions)}`;
}

function* wrongHandlers(definition: AnyDefinition): Problems {
  const { apply, query, onMessage } = definition;
  if (typeof apply !== 'function' && !isTable(apply))
    yield 'apply must be a function, or an object with a function for each type of command';
  yield* isTable(apply) ? wrongTable('apply', apply) : wrongFunction('apply', apply);
  yield* isTable(query) ? wrongTable('query', query) : wrongFunction('query', query ?? noop);
  for (const option of FUNCTIONS) yield* wrongFunction(option, Reflect.get(definition, option) ?? noop);
  if (onMessage === undefined || onMessage === null) return;
  yield* wrongTable('onMessage', onMessage);
  if (!isTable(apply)) yield 'with onMessage, apply must be a table of handlers';
  for (const type of Object.keys(onMessage))
    if (Object.hasOwn(apply, type)) yield `onMessage.${type} never runs, because apply has that type too. Rename one`;
}

function noop(): void {}

function* wrongTable(path: string, table: unknown, wrongEntry = wrongFunction): Problems {
  if (!isTable(table) || Array.isArray(table)) return yield `${path} must be an object, not ${show(table)}`;
  if (isDerived(Object.getPrototypeOf(table)) && Object.keys(table).length === 0)
    yield `${path} is ${show(table)}, but only own properties count. Use a plain object`;
  for (const [name, entry] of Object.entries(table)) yield* wrongEntry(`${path}.${name}`, entry);
}

function* wrongFunction(path: string, value: unknown): Problems {
  yield* wrongStep(path, value);
  if (types.isGeneratorFunction(value))
    yield `${path} is a generator, which only a step in the migrations of a store-backed machine may be`;
}

function* wrongStep(path: string, value: unknown): Problems {
  if (typeof value !== 'function') yield `${path} must be a function, not ${show(value)}`;
  if (types.isAsyncFunction(value)) yield `${path} is async, but a machine must be synchronous`;
}

function* wrongMigrations({ migrations, state, version = 0 }: AnyDefinition): Problems {
  yield* wrongTable('migrations', migrations ?? {}, state === 'store' ? wrongStep : wrongFunction);
  // A kind gets its version from `combineMachines`, which checks it again.
  for (const step of version === 0 ? [] : Object.keys(migrations ?? {}))
    if (!/^[1-9]\d*$/.test(step) || Number(step) > version)
      yield `migrations has a step for ${show(step)}, which is not a version from 1 to ${version}`;
}

const wrongIndexes = ({ indexes }: AnyDefinition): Problems => wrongTable('indexes', indexes ?? {}, wrongIndex);

function* wrongIndex(path: string, index: unknown): Problems {
  const { of, by } = (index ?? {}) as { of?: unknown; by?: unknown };
  if (typeof of !== 'string') return yield `${path} needs the name of a stored value, as in { of: 'order' }`;
  if (of.slice(0, -1).includes('*'))
    yield `${path}.of is ${show(of)}, but only a final * is a wildcard. Use a prefix and a final *, and let by return undefined for other names`;
  if (isUndefinedIn(index as object, 'by')) yield `${path}.by is present but undefined. Omit it to index every value`;
  if (by !== undefined) yield* wrongFunction(`${path}.by`, by);
  const unknown = unknownName(index as object, ['of', 'by']);
  if (unknown !== undefined) yield `${path}.${unknown} is not an option. An index takes of and by`;
}
