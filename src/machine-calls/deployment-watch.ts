/**
 * Wakes the subscriptions of a handle when other code may answer their queries, although no value has changed. The handle
 * knows that without asking a node, so one timer looks for all of them while any waits.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { inHandleContext } from '../store/handle-context.ts';

export interface DeployedHost {
  /** A number that changes when a node may have restarted, or another version of the machine has become active. */
  deployment?(): number;
}

const CHECK_MS = 250;
/** By handle, each waiting listener and the number that it has seen. */
const listenersOfHost = new WeakMap<object, Map<() => void, number>>();

/** Calls `listener` once the host's number is no longer `seen`. Returns a function that ends the wait. */
export function onDeployment(host: DeployedHost, seen: number | undefined, listener: () => void): () => void {
  if (seen === undefined) return () => {};
  const known = listenersOfHost.get(host);
  const listeners = known ?? new Map<() => void, number>();
  listeners.set(listener, seen);
  if (known === undefined) void inHandleContext(host, () => watch(host, listeners));
  return () => void listeners.delete(listener);
}

async function watch(host: DeployedHost, listeners: Map<() => void, number>): Promise<void> {
  listenersOfHost.set(host, listeners);
  while (listeners.size > 0) {
    await pause(CHECK_MS, undefined, { ref: false });
    const now = host.deployment?.();
    for (const [listener, seen] of listeners) if (seen !== now && listeners.delete(listener)) listener();
  }
  listenersOfHost.delete(host);
}
