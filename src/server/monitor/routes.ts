/**
 * The HTTP routes served on the `monitorListen` address: the dashboard, its data, health probes and metrics.
 * They are read-only, except for the demo's fault injection.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Order } from '../../api/status/overview.ts';
import { readUtf8 } from '../../base/utf8.ts';
import { packageRoot } from '../../platform/module-url.ts';
import type { HttpExchange } from '../http/exchange.ts';
import { ROUTES, type RouteEntry, type Routes } from '../http/routes.ts';
import { HttpError } from '../http-error.ts';
import type { Monitor } from './monitor.ts';

const READ_ONLY = ['/healthz', '/readyz', '/status', '/metrics', '/overview'];
const ORDER_BYTES_MAX = 1000;

export function monitorRoutes(monitor: Monitor, obey?: (order: Order) => void): Routes {
  const orders = obey === undefined ? [] : [['/orders', { method: 'POST', run: ordering(obey) }] as const];
  return new Map<string, RouteEntry>([
    ...PAGE_PATHS.map((path) => [path, { method: 'GET', run: servePage }] as const),
    ['/view', { method: 'GET', run: (exchange) => exchange.json(200, { now: monitor.overview, past: monitor.past }) }],
    ...[...ROUTES].filter(([path]) => READ_ONLY.includes(path)),
    ...orders,
  ]);
}

function servePage(exchange: HttpExchange): void {
  const file = pageFile(exchange.path);
  if (file === undefined) throw new HttpError(404, 'The dashboard has no such file.');
  exchange.answer(200, file.type, file.content);
}

function ordering(obey: (order: Order) => void): (exchange: HttpExchange) => Promise<void> {
  return async (exchange) => {
    const order = readOrder(readUtf8(await exchange.body(ORDER_BYTES_MAX)));
    if (order === undefined)
      throw new HttpError(
        400,
        'Invalid action: expected kill { node }, transfer { shard, node }, or cut or join { node, other }.',
      );
    obey(order);
    exchange.json(202, order);
  };
}

function readOrder(text: string): Order | undefined {
  const { kind, node, shard, other } = parse(text);
  const isIndex = (value: unknown): value is number => Number.isInteger(value) && (value as number) >= 0;
  if (kind === 'kill' && isIndex(node)) return { kind, node };
  if ((kind === 'cut' || kind === 'join') && isIndex(node) && isIndex(other)) return { kind, node, other };
  return kind === 'transfer' && isIndex(node) && isIndex(shard) ? { kind, node, shard } : undefined;
}

function parse(text: string): Record<string, unknown> {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === 'object' && value !== null ? (value as Record<string, unknown>) : {};
  } catch {
    return {};
  }
}

/** A dashboard file, cached on its first request. */
interface PageFile {
  type: string;
  content: Uint8Array;
}

const SCRIPTS = ['app', 'dom', 'format', 'nodes', 'plots', 'scale', 'shards', 'source', 'stages', 'state'];
/**
 * The dashboard's scripts are served from the build output. Its HTML and CSS need no compilation, and are served from
 * the source directory.
 */
const COMPILED = 'dist/src/server/dashboard/';
const SOURCES = 'src/server/dashboard/';

const PLACES: ReadonlyMap<string, { type: string; place: string }> = new Map([
  ['/', { type: 'text/html; charset=utf-8', place: `${SOURCES}index.html` }],
  ['/style.css', { type: 'text/css; charset=utf-8', place: `${SOURCES}style.css` }],
  ...SCRIPTS.map((name): [string, { type: string; place: string }] => [
    `/${name}.js`,
    { type: 'text/javascript; charset=utf-8', place: `${COMPILED}${name}.js` },
  ]),
]);

export const PAGE_PATHS: readonly string[] = [...PLACES.keys()];

const read = new Map<string, PageFile>();

export function pageFile(path: string): PageFile | undefined {
  const file = PLACES.get(path);
  if (file === undefined) return undefined;
  const known = read.get(path);
  if (known !== undefined) return known;
  const content = readFileSync(join(packageRoot(), file.place));
  const whole = { type: file.type, content };
  read.set(path, whole);
  return whole;
}
