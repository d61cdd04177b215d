/**
 * Publishes the events of every cluster and node in this thread on one `node:diagnostics_channel`, so that
 * instrumentation libraries can observe them without a reference to the cluster or node.
 */
import { channel } from 'node:diagnostics_channel';
import type { Topology } from '../workers/topology.ts';

const LIFECYCLE = channel('synod:lifecycle');

/**
 * Publishes an event on the diagnostics channel, together with the fields of `details`. `event` is 'opened', 'closed'
 * or the name of an event that handles emit.
 */
export function publishLifecycle(event: string, details: unknown): void {
  if (!LIFECYCLE.hasSubscribers) return;
  const fields = typeof details === 'object' && details !== null ? details : { message: details };
  LIFECYCLE.publish({ ...fields, event });
}

/** Publishes that a handle opened or closed, with the ids of its nodes. */
export function publishHandle(event: 'opened' | 'closed', { hosted, nodeIds }: Topology): void {
  publishLifecycle(event, { nodes: hosted.map((member) => nodeIds[member]) });
}
