/** The dashboard's table of shards, and its field that looks one up. */
import type { Overview } from '../../api/status/overview.ts';
import { byId, element, fill, fitRows, setText } from './dom.ts';
import { bytes, counted, DASH, orDash, whole } from './format.ts';
import { state } from './state.ts';

/** Returns the shard that the user has entered, if it exists. */
export function showShards({ kind, nodes, memory }: Overview): number | undefined {
  const { leaders } = state;
  const leaderOf = (shard: number): string | undefined => nodes[leaders[shard] ?? -1]?.name;
  // Other nodes may know a leader that this node does not.
  const lacksLeader = (shard: number): boolean => kind === 'replica' && leaders[shard] === -1;
  const rows = fitRows('shards', leaders.length, () => {
    const row = element('tr');
    row.append(element('th', { scope: 'row' }), element('td'), element('td'), element('td'));
    return row;
  });
  for (const [shard, { cells }] of rows.entries()) {
    const [keys, size] = memory?.shards?.[shard] ?? [];
    const texts = [
      String(shard),
      leaderOf(shard) ?? (lacksLeader(shard) ? 'none' : DASH),
      orDash(keys, whole.format),
      orDash(size, bytes),
    ];
    for (const [cell, text] of texts.entries()) setText(cells[cell], text);
  }
  const inShards = memory?.shards?.reduce((sum, [, size]) => sum + (size ?? 0), 0) ?? 0;
  const isKnown = typeof memory?.shards?.[0]?.[1] === 'number';
  fill(
    'rest-of',
    isKnown ? `${kind === 'replica' ? 'further replicas, ' : ''}indexes and buffers` : 'all shards together',
  );
  byId('beside').hidden = isKnown && memory?.usedBytes === inShards;
  fill('rest', orDash(memory && memory.usedBytes - inShards, bytes));

  const field = byId<HTMLInputElement>('shard');
  const last = leaders.length - 1;
  field.max = String(last);
  field.placeholder = `0–${last}`;
  if (!field.validity.valid || field.value === '') {
    fill('shard-says', field.validity.valid ? '' : `does not exist: enter 0 to ${last}`);
    return undefined;
  }
  const shard = field.valueAsNumber;
  const [leader, [keys, size] = []] = [leaderOf(shard), memory?.shards?.[shard]];
  const led = leader === undefined ? `has no ${lacksLeader(shard) ? '' : 'known '}leader` : `is led by ${leader}`;
  const figures = [led, orDash(keys, (count) => counted(count, 'key')), orDash(size, bytes)];
  fill('shard-says', figures.filter((text) => text !== DASH).join(' · '));
  return shard;
}
