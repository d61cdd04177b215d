/**
 * The dashboard's table of nodes, which shows the shards that each node leads and its statistics. In the demo it also
 * has buttons that inject faults.
 */
import type { Level, MemberOverview, Order, Overview } from '../../api/status/overview.ts';
import { byId, element, fill, fitRows, inside, makeSign, setSign } from './dom.ts';
import { ago, bytes, counted, DASH, milliseconds, orDash, short, whole } from './format.ts';
import { drawMap } from './plots.ts';
import { columnsOf } from './scale.ts';
import { act } from './source.ts';
import { countLed, state } from './state.ts';

const FIGURES = [
  ['writes/s', 'reads/s'],
  ['leads', 'restarts'],
  ['slots behind', 'snapshot'],
  ['flush', 'log written'],
  ['disk free', 'log size'],
];
const COLOURS = ['leads', 'follows', 'away', 'none', 'fresh', 'ink', 'paper'];
/** A member is highlighted if it has more than this many committed log slots left to apply. */
const BEHIND_SLOTS = 1000;

function makeRow(show: () => void): HTMLTableRowElement {
  const row = element('tr');
  const name = element('th', { scope: 'row' });
  name.append(makeSign(), element('b'), element('span', { className: 'small' }));
  const canvas = element('canvas');
  canvas.setAttribute('role', 'img');
  canvas.addEventListener('click', ({ offsetX }) => {
    const { size, columns } = columnsOf(state.leaders.length, canvas.clientWidth);
    const shard = size * Math.floor((offsetX / canvas.clientWidth) * columns);
    byId<HTMLInputElement>('shard').value = String(Math.min(state.leaders.length - 1, shard));
    show();
  });
  const map = element('td', { className: 'wide' });
  map.append(canvas);
  const figures = FIGURES.map((labels) => {
    const cell = element('td', { className: 'number' });
    for (const [index, label] of labels.entries())
      cell.appendChild(element('span', { className: index > 0 ? 'small' : '' })).dataset['label'] = label;
    return cell;
  });
  row.append(name, map, ...figures);
  return row;
}

export function showNodes(now: Overview, selected: number | undefined, show: () => void): void {
  const { leaders } = state;
  const style = getComputedStyle(document.body);
  const colours = Object.fromEntries(COLOURS.map((name) => [name, style.getPropertyValue(`--${name}`)]));
  for (const [index, row] of fitRows('nodes', now.nodes.length, () => makeRow(show)).entries()) {
    const node = now.nodes[index];
    const leads = countLed(index);
    showName(row, node, now);
    showFigures(row, node, leads);
    const canvas = inside<HTMLCanvasElement>(row, 'canvas');
    const share = leads === null ? 'an unknown number of shards' : `${leads} of ${counted(leaders.length, 'shard')}`;
    canvas.setAttribute('aria-label', `${node.name} leads ${share}`);
    drawMap(canvas, { leaders, self: index, isUp: node.state === 'up', moved: state.movedAt, selected, colours });
  }
  explainMap(now);
  if (now.canBreak) nameOrders(now, selected);
}

function showName(row: HTMLTableRowElement, node: MemberOverview, now: Overview): void {
  const isUp = node.state === 'up';
  const isWaiting = !isUp || node.isConnecting === true || !node.votes;
  const level: Level = node.state === 'down' ? 'bad' : node.log !== 'sound' ? 'warn' : isWaiting ? 'wait' : 'ok';
  row.dataset['level'] = level;
  setSign(row, level);
  inside(row, 'b').textContent = node.name;
  const others = node.unlinked
    .map((other) => now.nodes[other])
    .filter((one) => one?.state === 'up' && !one.isConnecting);
  const isApart = isUp && !node.isConnecting && others.length > 0;
  const duration = `${state.starts.has(node.since) ? 'at least ' : ''}${ago(now.at - node.since)}`;
  const absence = `${node.isUnreachable ? 'unreachable' : node.state} ${duration}`;
  const notes = [
    now.kind === 'node' && node === now.nodes[now.self] && !now.isRemoved && 'this node',
    node.isNonVoting && (node.isLearning ? node.state !== 'joining' && 'joining' : 'standby'),
    isUp && (node.isConnecting ? 'starting' : !node.isNonVoting && !node.votes && 'no vote yet'),
    node.state === 'unknown' && 'state unknown',
    isApart && `no link to ${others.map(({ name }) => name).join(', ')}`,
    (isUp || node.state === 'unknown') && node.address !== '' ? node.address : absence,
  ];
  const detail = inside(row, '.small');
  detail.classList.toggle('trouble', isApart);
  detail.textContent = notes.filter(Boolean).join(' · ');
}

function showFigures(row: HTMLTableRowElement, node: MemberOverview, leads: number | null): void {
  const { snapshotAgeMs, flushMs, free, behind, calls } = node;
  const hasReport = node.state === 'up' && node.isHeard;
  const whenUp = (text: string | null): string => (hasReport && text !== null ? text : DASH);
  const figures: [boolean, string, string][] = [
    [false, orDash(calls?.rate, short), orDash(calls?.readRate, short)],
    [false, orDash(leads, whole.format), whenUp(String(node.restarts))],
    [(behind ?? 0) > BEHIND_SLOTS, orDash(behind, short), whenUp(snapshotAgeMs === null ? null : ago(snapshotAgeMs))],
    [node.log === 'slow', whenUp(flushMs === null ? null : milliseconds(flushMs)), whenUp(`${bytes(node.logRate)}/s`)],
    [node.log === 'full', whenUp(free === null ? null : bytes(free)), whenUp(bytes(node.kept))],
  ];
  for (const [index, [isBad, text, below]] of figures.entries()) {
    const [first, second] = Array.from(row.cells[index + 2]?.children ?? []);
    if (first === undefined || second === undefined) continue;
    first.className = isBad ? 'trouble' : '';
    first.textContent = text;
    second.textContent = below;
  }
}

function explainMap({ kind }: Overview): void {
  const { leaders } = state;
  const without = leaders.filter((leader) => leader === -1).length;
  const { size } = columnsOf(leaders.length, inside(document, 'canvas').clientWidth);
  const legend =
    size === 1
      ? 'one column per shard, filled at its leader'
      : `one column per ${size} shards, filled by the share led here`;
  const missing = `${counted(without, 'shard')} without a ${kind === 'node' ? 'known ' : ''}leader`;
  fill('legend', leaders.includes(null) ? 'the leaders are unknown here' : without > 0 ? missing : legend);
}

/** Labels each fault injection button with its exact effect, so that a click needs no confirmation. */
function nameOrders(now: Overview, selected: number | undefined): void {
  const { leaders } = state;
  const leads = (index: number): number => countLed(index) ?? 0;
  const up = now.nodes
    .map(({ name, state: is }, index) => ({ name, is, index }))
    .filter(({ is }) => is === 'up')
    .sort((left, right) => leads(right.index) - leads(left.index));
  const [busiest] = up;
  const isWhole = up.length === now.nodes.length && now.level !== 'wait';
  const shard = selected ?? leaders.indexOf(busiest?.index ?? -1);
  const target = up.findLast(({ index }) => index !== leaders[shard]);
  setOrder(
    'kill',
    'Restarting…',
    isWhole && busiest && [`Kill ${busiest.name}`, { kind: 'kill', node: busiest.index }],
  );
  nameCut(now, leads);
  const canTransfer = target !== undefined && (leaders[shard] ?? -1) >= 0;
  setOrder(
    'transfer',
    'Transfer a shard',
    canTransfer && [`Transfer shard ${shard} to ${target.name}`, { kind: 'transfer', shard, node: target.index }],
  );
}

/**
 * Sets up the demo's button that cuts the network link between the two members that lead the most shards. If any link
 * is already cut, the button restores that link instead.
 */
function nameCut({ nodes }: Overview, leads: (index: number) => number): void {
  const cut = nodes.findIndex(({ unlinked }) => unlinked.length > 0);
  const other = nodes[cut]?.unlinked[0];
  if (other !== undefined) {
    const words = `Reconnect ${nodes[cut]?.name} and ${nodes[other]?.name}`;
    setOrder('cut', '', [words, { kind: 'join', node: cut, other }]);
    return;
  }
  const [one, two] = nodes.map((_, index) => index).sort((left, right) => leads(right) - leads(left));
  if (one === undefined || two === undefined) return;
  setOrder('cut', '', [
    `Disconnect ${nodes[one]?.name} from ${nodes[two]?.name}`,
    { kind: 'cut', node: one, other: two },
  ]);
}

function setOrder(name: string, waiting: string, order: [string, Order] | false | undefined): void {
  const button = inside<HTMLButtonElement>(document, `#break [data-order="${name}"]`);
  button.disabled = !order;
  button.textContent = order ? order[0] : waiting;
  button.onclick = order ? () => void act(order[1]) : null;
}
