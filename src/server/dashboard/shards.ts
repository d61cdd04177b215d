/** The dashboard's table of shards, and its field that looks one up. */
import type { Overview } from '../../api/status/overview.ts';
import { byId, element, fill, fitRows, setText } from './dom.ts';
import { bytes, counted, whole } from './format.ts';
import { state } from './state.ts';

/** Returns the shard that the user has entered, if it exists. */
export function showShards({ nodes, memory }: Overview): number | undefined {
  const { leaders } = state;
  const rows = fitRows('shards', leaders.length, () => {
    const row = element('tr');
    row.append(element('th', { scope: 'row' }), element('td'), element('td'), element('td'));
    return row;
  });
  for (const [shard, { cells }] of rows.entries()) {
    const [keys, size] = memory?.shards?.[shard] ?? [0, 0];
    const texts = [String(shard), nodes[leaders[shard]]?.name ?? 'none', whole.format(keys), bytes(size)];
    for (const [cell, text] of texts.entries()) setText(cells[cell], text);
  }

  const field = byId<HTMLInputElement>('shard');
  const last = leaders.length - 1;
  field.max = String(last);
  field.placeholder = `0–${last}`;
  if (!field.validity.valid || field.value === '') {
    fill('shard-says', field.validity.valid ? '' : `does not exist: enter 0 to ${last}`);
    return undefined;
  }
  const shard = field.valueAsNumber;
  const [leader, [keys, size] = [0, 0]] = [nodes[leaders[shard]], memory?.shards?.[shard]];
  const led = leader === undefined ? 'has no leader' : `is led by ${leader.name}`;
  fill('shard-says', `${led} · ${counted(keys, 'key')} · ${bytes(size)}`);
  return shard;
}
