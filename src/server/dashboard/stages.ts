/**
 * The dashboard's table of command latency at the leader, broken down into stages such as the disk write and
 * replication.
 */
import type { Overview } from '../../api/status/overview.ts';
import { byId, element } from './dom.ts';
import { milliseconds } from './format.ts';

const STAGES: readonly [string, string][] = [
  ['ring', 'waiting in the lane'],
  ['log', 'local disk write'],
  ['quorum', 'replication'],
  ['apply', 'state machine'],
  ['reply', 'returning the reply'],
];

const table = byId<HTMLTableElement>('stages');

export function buildStages(): void {
  const rows = STAGES.map(([name, meaning]) => {
    const row = element('tr');
    const bar = element('td', { className: 'wide' });
    bar.append(element('i'), element('i'));
    row.append(
      element('th', { scope: 'row', textContent: name }),
      bar,
      element('td', { className: 'number' }),
      element('td', { className: 'number' }),
      element('td', { className: 'small', textContent: meaning }),
    );
    return row;
  });
  table.tBodies[0]?.replaceChildren(...rows);
}

export function showStages({ stages }: Overview): void {
  table.hidden = stages === null;
  if (stages === null) return;
  const starts = stages.map((_, index) => stages.slice(0, index).reduce((sum, [median]) => sum + median, 0));
  const most = Math.max(0.001, ...stages.map(([, p99], index) => (starts[index] ?? 0) + p99));
  const percent = (ms: number): string => `${(ms / most) * 100}%`;
  for (const [index, [median, p99]] of stages.entries()) {
    const cells = table.tBodies[0]?.rows[index]?.cells;
    const [bar, tail] = Array.from(cells?.[1]?.children ?? []) as HTMLElement[];
    const start = starts[index] ?? 0;
    if (bar && tail) {
      Object.assign(bar.style, { left: percent(start), width: percent(median) });
      Object.assign(tail.style, { left: percent(start + median), width: percent(p99 - median) });
    }
    for (const [cell, value] of [median, p99].entries()) {
      const target = cells?.[cell + 2];
      if (target) target.textContent = milliseconds(value);
    }
  }
}
