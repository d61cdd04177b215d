/**
 * The dashboard's table of command latency at the leader, broken down into stages such as the disk write and
 * replication.
 */
import type { Overview } from '../../api/status/overview.ts';
import { byId, element, fill } from './dom.ts';
import { milliseconds, orDash } from './format.ts';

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

export function showStages({ kind, stages }: Overview): void {
  const idle = `no recent command${kind === 'node' ? ' in a shard that this node leads' : ''}`;
  fill('stages-of', stages === null ? idle : 'time from submitting a command to its reply');
  const times = stages ?? STAGES.map(() => [0, 0]);
  const starts = times.map((_, index) => times.slice(0, index).reduce((sum, [median]) => sum + median, 0));
  const most = Math.max(0.001, ...times.map(([, p99], index) => (starts[index] ?? 0) + p99));
  const percent = (ms: number): string => `${(ms / most) * 100}%`;
  for (const [index, [median, p99]] of times.entries()) {
    const cells = table.tBodies[0]?.rows[index]?.cells;
    const [bar, tail] = Array.from(cells?.[1]?.children ?? []) as HTMLElement[];
    const start = starts[index] ?? 0;
    if (bar && tail) {
      Object.assign(bar.style, { left: percent(start), width: percent(median) });
      Object.assign(tail.style, { left: percent(start + median), width: percent(p99 - median) });
    }
    for (const cell of [0, 1]) {
      const target = cells?.[cell + 2];
      if (target) target.textContent = orDash(stages?.[index][cell], milliseconds);
    }
  }
}
