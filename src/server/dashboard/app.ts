/**
 * The dashboard's entry point. It renders each cluster overview that the node returns. Page elements that are always
 * present are created once and then updated in place.
 */
import type { MemberOverview, Overview } from '../../api/status/overview.ts';
import { byId, element, fill, fillList, inside, setSign } from './dom.ts';
import { ago, bytes, clock, counted, DASH, hour, milliseconds, orDash, short, whole, ZONE } from './format.ts';
import { showNodes } from './nodes.ts';
import { drawClock, drawLine } from './plots.ts';
import { scaleFor } from './scale.ts';
import { showShards } from './shards.ts';
import { poll } from './source.ts';
import { buildStages, showStages } from './stages.ts';
import { PAST_SECONDS, remember, state } from './state.ts';

const TITLE_SIGNS = { ok: '✓', wait: '…', warn: '!', bad: '✕' };
/** The plots span two minutes in the demo, and 15 minutes otherwise. */
const DEMO_SECONDS = 120;

const scales = { rate: 0, p99: 0 };
/** The time at the left end of the plots. */
let plotFrom = 0;

buildStages();
void poll({
  view(view) {
    const isNew = state.gone !== undefined || view.now.at !== state.now?.at;
    remember(view);
    if (isNew) show();
  },
  gone(reason) {
    state.gone = { reason };
    show();
  },
});

function show(): void {
  const { now, gone } = state;
  if (now === undefined) {
    if (gone !== undefined) fill('text', `${gone.reason ?? `Cannot reach ${location.host}.`} Retrying.`);
    return;
  }
  showLabels(now);
  showVerdict(now);
  showProblems(now);
  showTime(now);
  showEvents(now);
  showNodes(now, showShards(now), show);
  showStages(now);
}

/** A removed node has no row. */
function selfOf({ kind, nodes, self, isRemoved }: Overview): string {
  return kind === 'replica' ? 'this process' : isRemoved ? 'this node' : nodes[self].name;
}

function showLabels(now: Overview): void {
  fill('kind', now.kind === 'replica' ? 'Replicas' : 'Nodes');
  fill('self', now.kind === 'replica' ? '' : `seen from ${selfOf(now)}`);
  for (const label of document.querySelectorAll('.own')) label.textContent = `in ${selfOf(now)}`;
  fill('scope', now.scope === '' ? 'not measured yet' : `through ${now.scope}`);
  byId('break').hidden = !now.canBreak;
  const peers = peersOf(now).filter(({ href }) => href !== undefined);
  byId('others').hidden = peers.length === 0;
  fillList('others', peers, () => linksTo(peers, 'Other dashboards: '));
}

interface Peer {
  name: string;
  href: string | undefined;
}

function peersOf(now: Overview, isWanted = (_node: MemberOverview): boolean => true): Peer[] {
  const others = now.nodes.filter((node, index) => (now.isRemoved || index !== now.self) && isWanted(node));
  return others.map(({ name, url }) => ({ name, href: url !== null && /^https?:/.test(url) ? url : undefined }));
}

function linksTo(peers: readonly Peer[], lead: string): (Node | string)[] {
  return peers.flatMap(({ name, href }, at) => [
    at > 0 ? ', ' : lead,
    href === undefined ? name : element('a', { href, textContent: name }),
  ]);
}

function showVerdict(now: Overview): void {
  const { gone } = state;
  const level = gone === undefined ? now.level : 'warn';
  const title = gone === undefined ? now.title : 'Disconnected';
  document.body.dataset['level'] = level;
  document.body.classList.toggle('gone', gone !== undefined);
  document.title = `${TITLE_SIGNS[level]} ${title} · ${now.cluster}`;
  setSign(byId('verdict'), level);
  fill('title', title);
  const isFresh = gone !== undefined || level === 'ok' || now.at - now.since < 1000;
  fill('for', isFresh ? '' : `for ${ago(now.at - now.since)}`);
  const reason = gone?.reason === undefined ? '' : ` ${gone.reason}`;
  const silence = `This page has had no figures from ${selfOf(now)} since ${clock.format(now.at)}.${reason} The cluster may still be serving.`;
  fill('text', gone === undefined ? now.text : silence);
  const size = `${counted(now.nodes.length, now.kind)} · ${counted(now.leaders.length, 'shard')}`;
  fill('cluster', `${now.cluster} · ${size} · ${now.durable ? 'durable' : 'not durable'} (${now.device})`);
  fill('state', stateOf(now) + messagesOf(now) + refusalsOf(now) + archiveOf(now));
  fill('live', gone === undefined ? `live ${clock.format(now.at)} ${ZONE}` : 'reconnecting');
  for (const [index, text] of proofOf(now).entries()) fill(['proof', 'proof-of', 'proof-from'][index] ?? '', text);
}

function stateOf(now: Overview): string {
  const { memory } = now;
  if (memory === undefined) return '';
  const limit = memory.limitBytes === 0 ? '' : ` of ${bytes(memory.limitBytes)}`;
  const keys = memory.shards?.[0]?.[0] === null ? '' : `${counted(memory.keys, 'key')} · `;
  const { cold } = memory;
  const onDisk = cold
    ? ` · ${bytes(cold.bytes)} of ${bytes(cold.limitBytes)} on disk · ${counted(cold.reads, 'cold read')}`
    : '';
  return `In ${selfOf(now)}: ${keys}${bytes(memory.usedBytes)}${limit} of memory${onDisk}`;
}

/** Most machines send nothing, so the figures appear only while there are messages. */
function messagesOf({ messages }: Overview): string {
  if (messages === undefined || messages.pending + messages.failed === 0) return '';
  const age = messages.pending === 0 ? '' : ` (oldest ${ago(messages.oldestMs)})`;
  return ` · ${counted(messages.pending, 'message')} pending${age}, ${whole.format(messages.failed)} failed`;
}

function refusalsOf({ refusedCalls }: Overview): string {
  return refusedCalls === undefined ? '' : ` · ${counted(refusedCalls, 'call')} refused because of overload`;
}

function archiveOf({ archive }: Overview): string {
  if (archive === undefined) return '';
  return archive.lagMs === null ? ' · archive not confirmed' : ` · archived until ${ago(archive.lagMs)} ago`;
}

function proofOf(now: Overview): [string, string, string] {
  if (state.gone !== undefined)
    return [ago(performance.now() - state.receivedMs), 'without updates', 'the figures below are stale'];
  if (now.nodes.some((node) => node.state === 'unknown')) return [DASH, 'nodes vote', 'ask a current member'];
  if (now.lost === null) {
    const voters = now.nodes.filter(({ isNonVoting }) => !isNonVoting);
    const running = now.nodes.filter((node) => node.state !== 'down');
    if (running.length > 0 && running.length < now.nodes.length && running.every(({ isNew }) => isNew))
      return [`${running.length} of ${now.nodes.length}`, 'nodes are connected', 'all needed for the first start'];
    const vote = voters.length === 1 ? `${now.kind} votes` : `${now.kind}s vote`;
    return [
      `${now.voting} of ${voters.length}`,
      now.isCutOff ? 'voters in reach' : vote,
      `${now.needed} needed to serve`,
    ];
  }
  return [whole.format(now.lost), 'commands lost', `of ${whole.format(now.acknowledged)} acknowledged`];
}

function showProblems({ at, problems }: Overview): void {
  const list = byId('problems');
  list.hidden = problems.length === 0;
  fillList('problems', problems, () => problems.map(describeProblem));
  for (const [index, { since }] of problems.entries()) {
    const item = list.children[index];
    const age = ago(at - since);
    if (item)
      inside(item, '.since').textContent = state.starts.has(since)
        ? `for at least ${age}`
        : `for ${age}, since ${hour.format(since)}`;
  }
}

function describeProblem({ level, what, why, where, command }: Overview['problems'][number]): HTMLElement {
  const item = element('li');
  item.dataset['level'] = level;
  const head = element('div');
  head.append(element('h2', { textContent: what }), element('p', { className: 'since small' }));
  const line = element('p', { className: 'do' });
  const code = element('code', { textContent: command });
  line.append(element('span', { className: 'small', textContent: where }), code, copyButton(code));
  item.append(head, element('p', { textContent: why }), line);
  return item;
}

/**
 * Creates a button that selects and copies the text of `code`. It avoids the clipboard API, which works only on HTTPS
 * and localhost.
 */
function copyButton(code: HTMLElement): HTMLButtonElement {
  const button = element('button', { type: 'button', textContent: 'Copy' });
  button.addEventListener('click', () => {
    getSelection()?.selectAllChildren(code);
    button.textContent = document.execCommand('copy') ? 'Copied' : 'Selected';
    setTimeout(() => (button.textContent = 'Copy'), 1500);
  });
  return button;
}

function showTime(now: Overview): void {
  const seconds = now.canBreak ? DEMO_SECONDS : PAST_SECONDS;
  const { past, gone } = state;
  const start = Math.max(0, past.rate.length - seconds);
  const lead = Array<null>(Math.max(0, seconds - past.rate.length)).fill(null);
  const [rate, reads, p99] = [past.rate, past.readRate, past.p99].map((values) => [...lead, ...values.slice(start)]);
  const from = Math.floor(past.from / 1000 + start - lead.length) * 1000;
  plotFrom = from;
  const cursor =
    state.cursor === undefined ? undefined : Math.min(seconds - 1, Math.max(0, (state.cursor - from) / 1000));
  const marks = now.events
    .filter(({ at, level }) => at > from && level !== 'ok')
    .map(({ at, text, level }) => ({ x: (at - from) / (seconds * 1000), text, level }));
  scales.rate = scaleFor([...rate, ...reads], scales.rate);
  scales.p99 = scaleFor(p99, scales.p99);
  const shared = { marks, cursor };
  drawLine(byId('rate-plot'), {
    ...shared,
    values: rate,
    others: reads,
    top: scales.rate,
    label: short(scales.rate),
    hasWords: true,
  });
  drawLine(byId('p99-plot'), { ...shared, values: p99, top: scales.p99, label: `${scales.p99} ms`, hasWords: false });
  drawClock(byId('clock'), {
    from,
    seconds,
    every: (seconds > DEMO_SECONDS ? 180 : 30) * 1000,
    format: (at) => (seconds > DEMO_SECONDS ? hour : clock).format(at),
    end: gone === undefined ? 'now' : clock.format(now.at),
  });
  readMoment(now, { seconds, from, cursor, rate, reads, p99 });
}

interface Shown {
  seconds: number;
  from: number;
  cursor: number | undefined;
  rate: readonly (number | null)[];
  reads: readonly (number | null)[];
  p99: readonly (number | null)[];
}

/**
 * Shows the throughput and latency at the time that the user points at in the plots, or the current values if the user
 * points at nothing.
 */
function readMoment(now: Overview, { seconds, from, cursor, rate, reads, p99 }: Shown): void {
  const input = byId<HTMLInputElement>('moment');
  input.max = String(seconds - 1);
  const index = cursor ?? seconds - 1;
  input.value = String(index);
  const when = cursor === undefined ? 'now' : clock.format(from + cursor * 1000);
  const [written, read] = [rate[index], reads[index]].map((value) => orDash(value, whole.format));
  const slow = p99[index];
  input.setAttribute(
    'aria-valuetext',
    `${when}: ${written} writes and ${read} reads per second, p99 ${orDash(slow, milliseconds)}`,
  );
  fill('rate', written);
  fill('reads', read);
  fill('p99', orDash(slow, milliseconds));
  const flight = `${now.scope === '' ? DASH : whole.format(now.inFlight)} in flight`;
  fill('flight', cursor === undefined ? flight : `at ${when}`);
  byId('sampled').hidden = slow === null;
  const isIdle = cursor === undefined && now.p50 === null;
  const busy =
    isIdle && now.kind === 'node' && !now.isRemoved
      ? peersOf(now, ({ calls }) => (calls?.rate ?? 0) + (calls?.readRate ?? 0) > 0)
      : [];
  const text =
    cursor !== undefined ? `at ${when}` : now.p50 === null ? 'no call timed here' : `median ${milliseconds(now.p50)}`;
  fillList('p50', [text, busy], () => [text, ...linksTo(busy, '; see ')]);
}

function showEvents({ events }: Overview): void {
  const items = () =>
    events.toReversed().map(({ at, text, level }) => {
      const item = element('li', { className: level });
      item.append(element('time', { textContent: clock.format(at) }), element('span', { textContent: text }));
      return item;
    });
  fillList('events', events, items);
}

/** The last second stands for the present, so the figures go on from there. */
function read(index: number | undefined): void {
  state.cursor = index === undefined || index >= Number(moment.max) ? undefined : plotFrom + 1000 * index;
  show();
}

const moment = byId<HTMLInputElement>('moment');
moment.addEventListener('input', () => read(moment.valueAsNumber));
for (const type of ['pointerdown', 'pointermove'] as const)
  moment.addEventListener(type, ({ offsetX }) =>
    read(Math.max(0, Math.round((offsetX / moment.clientWidth) * Number(moment.max)))),
  );
// A finger leaves after every tap.
moment.addEventListener('pointerleave', ({ pointerType }) => pointerType === 'touch' || read(undefined));
moment.addEventListener('keydown', ({ key }) => key === 'Escape' && read(undefined));
moment.addEventListener('blur', () => read(undefined));
byId('shard').addEventListener('input', show);
window.addEventListener('resize', show);
matchMedia('(prefers-color-scheme: dark)').addEventListener('change', show);
