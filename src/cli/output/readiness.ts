/** Says in words what a node that is not ready waits for. */
import type { NodeStatus } from '../../api/status/status.ts';
import { SynodError } from '../../base/errors.ts';

const SHARDS_SHOWN_MAX = 8;
const NOT_LISTENING =
  'It may still be starting or resharding, which its log shows. Otherwise, start it or check its client.listen.';
const REASONS = {
  withoutLeader: 'a leader in',
  withoutSpace: 'free space in',
  withoutVote: 'its own vote or catch-up in',
  withoutIndexes: 'the build of its indexes in',
} as const;

/** The body of a 503 response of `/readyz`. */
type Readiness = { [Field in keyof typeof REASONS]?: number[] } & { starting?: string; resharding?: string };

/** Returns the failure of a `/readyz` request in words. A failure that needs no explanation is unchanged. */
export function explainReadiness(failure: SynodError): SynodError {
  // A node opens its client port only after it has read its log and moved its data.
  const [, refused] = /^(No node answers at \S+ \(ECONNREFUSED\))/.exec(failure.message) ?? [];
  if (refused !== undefined) return new SynodError(failure.code, `${refused}. ${NOT_LISTENING}`);
  const [, head, body] = /^(\S+ is not ready): (\{.*\})$/.exec(failure.message) ?? [];
  try {
    const readiness = JSON.parse(body) as Readiness;
    if (readiness.starting !== undefined)
      return new SynodError(failure.code, `${head}: it is still starting (${readiness.starting}).`);
    if (readiness.resharding !== undefined)
      return new SynodError(failure.code, `${head}: it is being resharded (${readiness.resharding}).`);
    const awaited = Object.entries(REASONS).flatMap(([field, reason]) => {
      const shards = readiness[field as keyof typeof REASONS] ?? [];
      return shards.length === 0 ? [] : [`${reason} ${listShards(shards)}`];
    });
    if (awaited.length === 0) return failure;
    const text = `${head}: it is waiting for ${awaited.join(', and for ')}. Run synod status to see why.`;
    return new SynodError(failure.code, text);
  } catch {
    return failure;
  }
}

/** Says why a node on a copied or rolled-back directory does not vote. Returns undefined for any other node. */
export function explainUnverified({ unverified, links }: Pick<NodeStatus, 'unverified' | 'links'>): string | undefined {
  if (unverified === undefined) return undefined;
  const why = `This node does not vote yet: ${unverified}.`;
  const away = links.filter(({ state }) => state !== 'up').map(({ node }) => node);
  if (away.length === 0) return `${why} If this lasts, its log says what to do.`;
  const names = `${away.length === 1 ? 'node' : 'nodes'} ${away.join(', ')}`;
  return `${why} It has no link to ${names}. If a member cannot be started, follow "A node waits for a member that is gone" in recovery.md.`;
}

function listShards(shards: readonly number[]): string {
  const more = shards.length > SHARDS_SHOWN_MAX ? ` and ${shards.length - SHARDS_SHOWN_MAX} more` : '';
  return `${shards.length === 1 ? 'shard' : 'shards'} ${shards.slice(0, SHARDS_SHOWN_MAX).join(', ')}${more}`;
}
