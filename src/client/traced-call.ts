/** Publishes a remote client's calls to the channels that embedded handles use (wire/tracing). */
import type { Receiver } from '../api/calls.ts';
import type { ReadOptions } from '../api/options.ts';
import { type Routing, shardOf } from '../api/routing.ts';
import { type Callee, CallTracer } from '../wire/tracing.ts';

/**
 * Synod has built the bytes of a `query` or `command`. The others hold a caller's bytes, which are only a value
 * (wire/caller-value). In a `valueRequest`, the header of an id precedes them.
 */
export type CallKind = 'query' | 'command' | 'valueQuery' | 'valueCommand' | 'valueRequest';
export const isQueryKind = (kind: CallKind): boolean => kind === 'query' || kind === 'valueQuery';

type Enqueue = <C>(
  key: string,
  bytes: Uint8Array,
  kind: CallKind,
  to: Receiver<C>,
  context: C,
  options?: ReadOptions,
) => void;

/** Returns a function like `enqueue`, for the calls that have subscribers. */
export function tracing(enqueue: Enqueue, knownRouting: () => Routing | undefined): Enqueue {
  const tracer = new CallTracer();
  return (key, bytes, kind, to, context, options) => {
    const routing = knownRouting();
    // The store waits for the routing, so an earlier call is the caller's own.
    tracer.isKvBeside = routing === undefined || routing.isKvBeside === true;
    const callee: Callee = {
      shard: shardOrNone(key, routing),
      send: (payload, receiver, given, rest) => enqueue(key, payload, kind, receiver, given, rest),
    };
    tracer.send(isQueryKind(kind) ? 'read' : 'propose', callee, bytes, to, context, options);
  };
}

function shardOrNone(key: string, routing: Routing | undefined): number {
  try {
    return routing === undefined ? -1 : shardOf(key, routing);
  } catch {
    // The call itself reports the invalid key.
    return -1;
  }
}
