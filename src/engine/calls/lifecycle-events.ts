/** The events of all handles of the process on one channel of `node:diagnostics_channel`, for libraries that never see a handle. */
import { channel } from 'node:diagnostics_channel';
import type { Topology } from '../workers/topology.ts';

const LIFECYCLE = channel('synod:lifecycle');

/** `event`: 'opened', 'closed', or the name of an event of the handle; its fields stand beside it. */
export function publishLifecycle(event: string, details: unknown): void {
  if (!LIFECYCLE.hasSubscribers) return;
  const fields = typeof details === 'object' && details !== null ? details : { message: details };
  LIFECYCLE.publish({ ...fields, event });
}

/** A handle opened or closed; with the ids of its nodes. */
export function publishHandle(event: 'opened' | 'closed', { hosted, nodeIds }: Topology): void {
  publishLifecycle(event, { nodes: hosted.map((member) => nodeIds[member]) });
}
