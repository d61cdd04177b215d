/**
 * The advice on changing an existing cluster's shards or logs, which `synod tune`, errors and warnings share. It names
 * 'rolling', because a node with `reshard: true` does not open until all members have it, so it cannot be deployed
 * node by node. An in-process cluster accepts both values.
 */

export const ADVISED_RESHARD = 'rolling';

/** Returns the end of a sentence such as "To add logs, …". `settings` names the values that change. */
export function reshardAdvice(settings: string): string {
  return `take a backup, and restart with ${settings} and reshard: '${ADVISED_RESHARD}', one node at a time if there are several`;
}
