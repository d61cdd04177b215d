/**
 * Finds the options of a definition that cannot take effect. They are reported when the machine is opened, and are not
 * refused: earlier releases accepted them, and a machine may have a property of such a name for its own use.
 */
import { inspect, types } from 'node:util';
import { type Kind, kindsOf } from '../../api/kinds.ts';
import { type AnyDefinition, isTable, meantOption, OPTIONS } from './machine-definition.ts';

export interface IgnoredOption {
  /** Completes a sentence that begins with the machine or the kind. */
  text: string;
  /** True if `combineMachines` refuses a kind for it. */
  refusesKind?: boolean;
}

type Options = Readonly<Record<string, unknown>>;

const STORE_OPTIONS = ['onMessage', 'onReturn', 'indexes', 'transactions'];
const RESHARDING_OPTIONS = ['exportByKey', 'importByKey'];
const COMBINING_OPTIONS = ['since', 'until'];
const FUNCTION_OPTIONS = ['onTimer', 'onReturn', 'mayGrow', 'requiredVersion'];
const TABLE_OPTIONS = ['apply', 'query', 'onMessage', 'indexes', 'migrations'];

const show = (value: unknown): string => inspect(value, { depth: 0, maxStringLength: 100, breakLength: Infinity });

/** Returns a warning for each ignored option of a machine, or of its kinds. */
export function definitionWarnings(definition: AnyDefinition): string[] {
  const kinds = kindsOf(definition);
  if (kinds === undefined) return [...ignoredOptions(definition)].map(({ text }) => `The machine ${text}.`);
  return kinds.flatMap((kind) =>
    [...ignoredOptions(kind.definition, kind)].map(({ text }) => `The kind ${show(kind.prefix)} ${text}.`),
  );
}

/** `kind` has the versions of a definition that is a kind. */
export function* ignoredOptions(definition: AnyDefinition, kind?: Kind<unknown>): Generator<IgnoredOption> {
  const isStore = definition.state === 'store';
  const options: Record<string, unknown> = {};
  const known = [...new Set([...OPTIONS, ...STORE_OPTIONS])];
  const foreign = isStore ? RESHARDING_OPTIONS : STORE_OPTIONS;
  const own = known.filter((option) => !foreign.includes(option));
  for (const option of known) {
    const value: unknown = Reflect.get(definition, option);
    if (value === undefined || value === null || (value === false && option === 'transactions')) continue;
    if (own.includes(option)) options[option] = value;
    else if (isStore) yield { text: `has ${option}, which a machine with state: 'store' does not use. Remove it` };
    else yield { text: `has ${option}, which needs state: 'store'. Make the machine store-backed, or remove it` };
  }
  for (const [option, value] of Object.entries(definition)) {
    const meant = known.includes(option) ? undefined : meantOption(definition, option, value, own);
    if (meant !== undefined) yield { text: `has ${show(option)}, which is not an option. Use ${meant}` };
  }
  for (const option of COMBINING_OPTIONS)
    if (typeof Reflect.get(definition, option) === 'number')
      yield {
        text: `has ${option}, which is ignored there. Pass it to combineMachines, as in ${option}: { [prefix]: version }`,
      };
  yield* wrongShapes(options);
  yield* ignoredMessages(definition, options);
  yield* ignoredIndexes(options);
  yield* ignoredMigrations(definition, kind);
}

function* wrongShapes(options: Options): Generator<IgnoredOption> {
  const { transactions = true } = options;
  if (transactions !== true) yield { text: `has transactions: ${show(transactions)}, which is ignored. Make it true` };
  for (const option of FUNCTION_OPTIONS) if (option in options) yield* unusableFunction(option, options[option]);
  for (const option of TABLE_OPTIONS) {
    const table = options[option];
    if (isTable(table) && isInstance(table) && Object.keys(table).length === 0)
      yield { text: `has ${option}: ${show(table)}, but only own properties count. Use a plain object` };
  }
}

/** The prototype of a plain object has none itself, in any realm. */
function isInstance(value: object): boolean {
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype !== null && Object.getPrototypeOf(prototype) !== null;
}

function* unusableFunction(name: string, value: unknown): Generator<IgnoredOption> {
  if (typeof value !== 'function') yield { text: `has ${name}: ${show(value)}, which must be a function` };
  else if (types.isAsyncFunction(value))
    yield {
      text: `has an async ${name}, but a machine must be synchronous`,
      refusesKind: name.startsWith('onMessage.'),
    };
  else if (types.isGeneratorFunction(value))
    yield { text: `has a generator as ${name}, whose body never runs. Use an ordinary function` };
}

function* ignoredMessages({ apply }: AnyDefinition, { onMessage }: Options): Generator<IgnoredOption> {
  if (onMessage === undefined) return;
  if (!isTable(onMessage)) yield { text: `has onMessage: ${show(onMessage)}, which must be a table of handlers` };
  else if (!isTable(apply))
    yield { text: 'has onMessage, so its apply must be a table of handlers', refusesKind: true };
  else
    for (const [type, handler] of Object.entries(onMessage)) {
      yield* unusableFunction(`onMessage.${type}`, handler);
      if (Object.hasOwn(apply, type))
        yield { text: `has onMessage.${type}, which never runs, because apply has that type too. Rename one` };
    }
}

function* ignoredIndexes({ indexes }: Options): Generator<IgnoredOption> {
  if (indexes === undefined) return;
  if (!isTable(indexes) || Array.isArray(indexes))
    yield { text: `has indexes: ${show(indexes)}, which must map names to { of, by }` };
  else for (const [name, index] of Object.entries(indexes)) yield* ignoredOfIndex(`indexes.${name}`, index);
}

function* ignoredOfIndex(path: string, index: Options | null | undefined): Generator<IgnoredOption> {
  const { of, by, ...others } = index ?? {};
  if (typeof of !== 'string') {
    yield { text: `has ${path}, which is ignored. Give it the name of a stored value, as in { of: 'order' }` };
    return;
  }
  if (of.slice(0, -1).includes('*'))
    yield {
      text: `has ${path}.of: ${show(of)}, but only a final * is a wildcard. Use a prefix and a final *, and let by return undefined for other names`,
    };
  if (by !== undefined) yield* unusableFunction(`${path}.by`, by);
  for (const option of Object.keys(others))
    yield { text: `has ${path}.${option}, which is ignored. The only options of an index are of and by` };
}

function* ignoredMigrations(definition: AnyDefinition, kind: Kind<unknown> | undefined): Generator<IgnoredOption> {
  const { migrate, migrations, version = 0 } = definition;
  const steps = Object.keys(migrations ?? {});
  if (migrate !== undefined && migrations !== undefined)
    yield { text: 'has migrate, so Synod does not run its migrations. Keep only one of the two' };
  else if (kind === undefined && version === 0 && (migrate !== undefined || steps.length > 0))
    yield {
      text: `has ${migrate === undefined ? 'migrations' : 'migrate'} but no version, so nothing is migrated. Set version`,
    };
  for (const step of steps.map(Number))
    if (kind !== undefined && (step < kind.since || step > (kind.until ?? step)))
      yield {
        text: `has migrations.${step}, which never runs, because since or until excludes that version. Remove the step`,
      };
}
