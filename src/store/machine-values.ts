/**
 * Keeps a store away from the values of a store-backed machine, which are the keys `{routing key}name` of the same kv
 * machine. Beside such a machine, every key that begins with an opening brace is reserved.
 *
 * Only the routing says which machine a cluster has, so a call that is made before it is known is checked when it is sent.
 */

import type { CallOptions } from '../api/options.ts';
import type { Routing } from '../api/routing.ts';
import { SynodError } from '../base/errors.ts';
import { show } from './check-options.ts';
import { type KeyRange, without } from './keyspace.ts';
import type { KvCalls } from './kv-calls.ts';

const OPENING_BRACE = 0x7b;
const MACHINE_KEYS: KeyRange = { from: Uint8Array.of(OPENING_BRACE), to: Uint8Array.of(OPENING_BRACE + 1) };

export interface Guarded {
  /** False for a recipe, whose keys lie elsewhere, and for a store with the option `machineValues`. */
  readonly hidesMachineValues: boolean;
}

/** True if the stored key that begins at `bytes[at]` is reserved for the machine. */
export const isMachineKey = (bytes: Uint8Array, at: number, routing: Routing | undefined): boolean =>
  bytes[at] === OPENING_BRACE && routing?.isStoreBacked === true;

/** True if a call on this key, which includes the store's prefix, must pass `checkStoreKey`. */
export const needsKeyCheck = ({ hidesMachineValues }: Guarded, key: string): boolean =>
  hidesMachineValues && key.charCodeAt(0) === OPENING_BRACE;

/** @throws {SynodError} `ERR_SYNOD_KEY` if the key, which includes the store's prefix, is reserved for the machine. */
export function checkStoreKey(store: Guarded, key: string, routing: Routing): void {
  if (routing.isStoreBacked === true && needsKeyCheck(store, key)) throw reserved('key', key);
}

/** Checks the key at once if the routing is known. Otherwise returns options that check it before the call is sent. */
export function withKeyCheck<Options extends CallOptions>(
  store: Guarded & { readonly calls: Pick<KvCalls, 'knownRouting'> },
  key: string,
  options: Options | undefined,
): Options | undefined {
  if (!needsKeyCheck(store, key)) return options;
  const onRouted = (routing: Routing): void => checkStoreKey(store, key, routing);
  const { knownRouting } = store.calls;
  if (knownRouting === undefined) return { ...(options as Options), onRouted };
  onRouted(knownRouting);
  return options;
}

/**
 * Returns the parts of `ranges` that the store may see.
 * @throws {SynodError} `ERR_SYNOD_KEY` if they hold only reserved keys, because an empty result would hide the mistake.
 */
export function visibleRanges(store: Guarded, ranges: readonly KeyRange[], routing: Routing): readonly KeyRange[] {
  if (!store.hidesMachineValues || routing.isStoreBacked !== true) return ranges;
  const visible = ranges.flatMap((range) => without(range, MACHINE_KEYS));
  const first = ranges.find(({ from }) => from[0] === OPENING_BRACE);
  if (visible.length > 0 || first === undefined) return visible;
  throw reserved('range from', Buffer.from(first.from).toString());
}

function reserved(what: string, key: string): SynodError {
  return new SynodError(
    'ERR_SYNOD_KEY',
    `Invalid ${what} ${show(key)}: keys that begin with '{' hold the values of the cluster's machine. Put a prefix before the ` +
      'brace. A tool can reach them with { machineValues: true }, ?machineValues=true or --machine-values.',
  );
}
