/**
 * Checks the routing keys that a handler passes to `send`, `call` and `read`. A handler can catch and store these errors,
 * so their texts must not change within a level of the rules.
 */
import { inspect } from 'node:util';
import { hasBrace } from '../../api/partitions.ts';
import { tagOf } from '../../api/routing.ts';
import { SynodError } from '../../base/errors.ts';
import { isShortAscii } from '../../base/utf8.ts';
import { type CallerDefinition, type TypedProtocol, typedProtocol } from '../../wire/typed-protocol.ts';

const SHOWN_LENGTH_MAX = 100;

const show = (text: string): string => JSON.stringify(text.slice(0, SHOWN_LENGTH_MAX));

/** Encodes what a handler sends. It reduces a key to its hash tag, as the rules before SCOPED_KEYS_FROM demand. */
export const handlerProtocol = (definition: CallerDefinition): TypedProtocol =>
  typedProtocol(definition, true, true, checkedTag);

function checkedTag(key: string): string {
  const tag = tagOf(key);
  // A store-backed machine stores its keys as `{tag}name`. If the tag were empty or contained '}', those keys would be
  // routed to a different shard than the command.
  if (tag === '' || tag.includes('}')) {
    const text = `Invalid routing key ${JSON.stringify(key)}: a store-backed machine needs a non-empty string without a stray '}'.`;
    throw new SynodError('ERR_SYNOD_KEY', text);
  }
  return tag;
}

/** Checks the routing key that a handler has passed to `method` of its context. */
export function checkTargetKey(method: string, key: unknown): void {
  if (typeof key !== 'string' || (!isShortAscii(key) && /\p{Surrogate}/u.test(key)))
    throw new TypeError(`Invalid routing key for ${method}: expected a well-formed string, got ${inspect(key)}.`);
}

export function refuseBrace(method: string, key: string, isPartitioned: boolean): void {
  if (!hasBrace(key)) return;
  const remedy = isPartitioned ? ' To reach another partition, write send(key, command, { partition }).' : '';
  const text = `Invalid routing key ${show(key)} for ${method}: it must have no brace. Pass a user's text through encodeURIComponent.${remedy}`;
  throw new SynodError('ERR_SYNOD_KEY', text);
}

/**
 * Returns the partition that the options of `send` name, or else `own`. The option works under all rules, so that code
 * which uses it can replay the log of code which wrote `{partition}key`, and run beside that code. Earlier rules ignore
 * any other third argument.
 */
export function targetPartition(options: unknown, own: string | undefined, isScoped: boolean): string | undefined {
  if (options === undefined) return own;
  const names = typeof options === 'object' && options !== null ? Object.keys(options) : undefined;
  if (!isScoped && (own === undefined || names?.includes('partition') !== true)) return own;
  if (names === undefined || names.some((name) => name !== 'partition'))
    throw new TypeError('Invalid options for send: expected { partition }.');
  if (!('partition' in (options as object))) return own;
  if (own === undefined)
    throw new TypeError("The option partition of send needs a machine with transactions: 'partitioned'.");
  const { partition } = options as { partition: unknown };
  if (typeof partition === 'string' && partition !== '' && !hasBrace(partition)) return partition;
  const shown = typeof partition === 'string' ? show(partition) : `(${typeof partition})`;
  const text = `Invalid partition ${shown} for send: expected a name without braces. Omit the option to stay in this partition.`;
  throw new SynodError('ERR_SYNOD_KEY', text);
}
