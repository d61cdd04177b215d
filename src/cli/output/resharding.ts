/** Says in words which members want to reshard, and whom they wait for. */
import type { ReshardStatus } from '../../api/status/status.ts';

export function describeResharding({ isPaused, wishes, detail, buildsInPause }: ReshardStatus): string {
  const wanted = wishes.map(
    ({ node, shards, workers }) => `Node ${node} wants shards: ${shards} and workers: ${workers}.`,
  );
  if (buildsInPause !== undefined)
    wanted.push(`This node builds the new shards inside the pause, because ${buildsInPause}.`);
  const state = isPaused ? 'Calls are paused for resharding' : 'Resharding is pending';
  return [detail === '' ? `${state}.` : `${state}: ${detail.replace(/\.$/, '')}.`, ...wanted].join('\n');
}
