/**
 * The dashboard's entry point. It renders each cluster overview that the node sends. Page elements that are always
 * present are created once and then updated in place.
 */
import type { Overview } from '../../api/status/overview.ts';
import { byId, element, fill, inside, setSign } from './dom.ts';
import { ago, bytes, clock, counted, hour, milliseconds, short, whole, ZONE } from './format.ts';
import { PAST_SECONDS } from './history.ts';
import { buildNodes, showNodes } from './nodes.ts';
import { drawClock, drawLine } from './plots.ts';
import { scaleFor } from './scale.ts';
import { open } from './source.ts';
import { buildStages, showStages } from './stages.ts';
import { remember, state } from './state.ts';

const TITLE_SIGNS = { ok: '✓', wait: '…', warn: '!', bad: '✕' };
/** The plots span two minutes in the demo, and 15 minutes otherwise. */
const DEMO_SECONDS = 120;

const scales = { rate: 0, p99: 0 };

open({
  history: (past) => {
    state.past = past;
  },
  overview(now) {
    remember(now);
    show();
  },
  gone() {
    state.goneAt ??= Date.now();
    show();
  },
});

function show(): void {
  const { now } = state;
  if (now === undefined) {
    if (state.goneAt !== undefined) fill('text', `Cannot reach ${location.host}. Retrying.`);
    return;
  }
  if (byId<HTMLTableElement>('nodes').tBodies[0]?.rows.length !== now.nodes.length) build(now);
  showVerdict(now);
  showProblems(now);
  showTime(now);
  showEvents(now);
  showNodes(now);
  showStages(now);
}

/** Creates the page elements that need to be rebuilt only when the cluster's membership changes. */
function build(now: Overview): void {
  buildNodes(now, show);
  buildStages();
  fill('kind', now.kind === 'replica' ? 'Replicas' : 'Nodes');
  const shard = byId<HTMLInputElement>('shard');
  shard.max = String(now.leaders.length - 1);
  shard.placeholder = `0–${now.leaders.length - 1}`;
  byId('break').hidden = !now.canBreak;
  const links = now.nodes.flatMap(({ name, url }, index) =>
    index !== now.self && url !== null && /^https?:/.test(url) ? [element('a', { href: url, textContent: name })] : [],
  );
  byId('others').replaceChildren(
    'Other dashboards: ',
    ...links.flatMap((link, index) => [index > 0 ? ', ' : '', link]),
  );
}

function showVerdict(now: Overview): void {
  const { goneAt } = state;
  const level = goneAt === undefined ? now.level : 'warn';
  const title = goneAt === undefined ? now.title : 'Disconnected';
  document.body.dataset['level'] = level;
  document.body.classList.toggle('gone', goneAt !== undefined);
  document.title = `${TITLE_SIGNS[level]} ${title} · ${now.cluster}`;
  setSign(byId('verdict'), level);
  fill('title', title);
  const isFresh = goneAt !== undefined || level === 'ok' || now.at - now.since < 1000;
  fill('for', isFresh ? '' : `for ${ago(now.at - now.since)}`);
  const silence =
    `This page has had no response from ${location.host} since ${clock.format(goneAt)}. The cluster may still be ` +
    'serving.';
  fill('text', goneAt === undefined ? now.text : silence);
  const size = `${counted(now.nodes.length, now.kind)} · ${counted(now.leaders.length, 'shard')}`;
  fill('cluster', `${now.cluster} · ${size} · ${now.durable ? 'durable' : 'not durable'} (${now.device})`);
  fill('state', stateOf(now) + messagesOf(now) + refusalsOf(now));
  fill('live', goneAt === undefined ? `live ${clock.format(now.at)} ${ZONE}` : 'reconnecting');
  for (const [index, text] of proofOf(now).entries()) fill(['proof', 'proof-of', 'proof-from'][index] ?? '', text);
  byId('others').hidden = goneAt === undefined;
}

function stateOf({ memory }: Overview): string {
  if (memory === undefined) return '';
  const limit = memory.limitBytes === 0 ? '' : ` of ${bytes(memory.limitBytes)}`;
  return `${counted(memory.keys, 'key')} · ${bytes(memory.usedBytes)}${limit} of memory in use`;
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

function proofOf(now: Overview): [string, string, string] {
  if (state.goneAt !== undefined) return [ago(Date.now() - now.at), 'without updates', 'the figures below are stale'];
  if (now.lost === null) {
    const vote = now.nodes.length === 1 ? `${now.kind} votes` : `${now.kind}s vote`;
    return [`${now.voting} of ${now.nodes.length}`, vote, `${now.needed} needed to serve`];
  }
  return [whole.format(now.lost), 'commands lost', `of ${whole.format(now.acknowledged)} acknowledged`];
}

function showProblems({ at, problems }: Overview): void {
  const list = byId('problems');
  list.hidden = problems.length === 0;
  const key = JSON.stringify(problems);
  if (list.dataset['key'] !== key) {
    list.dataset['key'] = key;
    list.replaceChildren(...problems.map(describeProblem));
  }
  for (const [index, { since }] of problems.entries()) {
    const item = list.children[index];
    if (item) inside(item, '.since').textContent = `for ${ago(at - since)}, since ${hour.format(since)}`;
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
  const { past, cursor, goneAt } = state;
  const start = Math.max(0, past.rate.length - seconds);
  const lead = Array<null>(Math.max(0, seconds - past.rate.length)).fill(null);
  const rate = [...lead, ...past.rate.slice(start)];
  const p99 = [...lead, ...past.p99.slice(start)];
  const from = Math.floor(past.from / 1000 + start - lead.length) * 1000;
  const marks = now.events
    .filter(({ at, level }) => at > from && level !== 'ok')
    .map(({ at, text, level }) => ({ x: (at - from) / (seconds * 1000), text, level }));
  scales.rate = scaleFor(rate, scales.rate);
  scales.p99 = scaleFor(p99, scales.p99);
  const shared = { marks, cursor };
  drawLine(byId('rate-plot'), { ...shared, values: rate, top: scales.rate, label: short(scales.rate), hasWords: true });
  drawLine(byId('p99-plot'), { ...shared, values: p99, top: scales.p99, label: `${scales.p99} ms`, hasWords: false });
  drawClock(byId('clock'), {
    from,
    seconds,
    every: (seconds > DEMO_SECONDS ? 180 : 30) * 1000,
    format: (at) => (seconds > DEMO_SECONDS ? hour : clock).format(at),
    end: goneAt === undefined ? 'now' : clock.format(now.at),
  });
  readMoment(now, { seconds, from, rate, p99 });
}

interface Shown {
  seconds: number;
  from: number;
  rate: readonly (number | null)[];
  p99: readonly (number | null)[];
}

/**
 * Shows the throughput and latency at the time that the user points at in the plots, or the current values if the user
 * points at nothing.
 */
function readMoment(now: Overview, { seconds, from, rate, p99 }: Shown): void {
  const { cursor } = state;
  const input = byId<HTMLInputElement>('moment');
  input.max = String(seconds - 1);
  if (cursor === undefined) input.value = input.max;
  const index = cursor ?? seconds - 1;
  const when = cursor === undefined ? 'now' : clock.format(from + cursor * 1000);
  const [perSecond, slow] = [rate[index] ?? null, p99[index] ?? null];
  input.setAttribute('aria-valuetext', `${when}: ${perSecond ?? 0} commands per second, p99 ${slow ?? '–'} ms`);
  fill('rate', perSecond === null ? '–' : whole.format(perSecond));
  fill('p99', slow === null ? '–' : milliseconds(slow));
  fill('flight', cursor === undefined ? `${whole.format(now.inFlight)} in flight` : `at ${when}`);
  const median = now.p50 === null ? 'not measured' : `median ${milliseconds(now.p50)}`;
  fill('p50', cursor === undefined ? median : `at ${when}`);
}

function showEvents({ events }: Overview): void {
  const items = events.toReversed().map(({ at, text, level }) => {
    const item = element('li', { className: level });
    item.append(element('time', { textContent: clock.format(at) }), element('span', { textContent: text }));
    return item;
  });
  byId('events').replaceChildren(...items);
}

function read(index: number | undefined): void {
  state.cursor = index;
  show();
}

const moment = byId<HTMLInputElement>('moment');
moment.addEventListener('input', () => read(moment.valueAsNumber));
moment.addEventListener('pointermove', ({ offsetX }) => {
  const last = Number(moment.max);
  read(Math.min(last, Math.max(0, Math.round((offsetX / moment.clientWidth) * last))));
});
moment.addEventListener('pointerleave', () => read(undefined));
moment.addEventListener('blur', () => read(undefined));
byId('shard').addEventListener('input', show);
window.addEventListener('resize', show);
setInterval(() => state.goneAt !== undefined && show(), 1000);
matchMedia('(prefers-color-scheme: dark)').addEventListener('change', show);
