/**
 * Polls the node that served the page. A stream would hold one of the six connections that a browser opens to a host,
 * so a seventh tab could not load.
 */
import type { DashboardView, Order } from '../../api/status/overview.ts';

export interface SourceListener {
  view(view: DashboardView): void;
  /** Called when a poll fails, with the node's reason if it gave one. Polling continues. */
  gone(reason: string | undefined): void;
}

const POLL_MS = 500;
const TIMEOUT_MS = 5000;

export async function poll(listener: SourceListener): Promise<void> {
  const response = await fetch('view', { signal: AbortSignal.timeout(TIMEOUT_MS) }).catch(() => undefined);
  const body = await response?.json().catch(() => undefined);
  setTimeout(() => poll(listener), POLL_MS);
  if (body?.now !== undefined) listener.view(body);
  else listener.gone(body?.starting === undefined ? body?.error?.message : `It is starting: ${body.starting}.`);
}

export async function act(order: Order): Promise<void> {
  // The server requires this content type because an HTML form cannot send it. That prevents cross-site request
  // forgery.
  const headers = { 'content-type': 'application/octet-stream' };
  await fetch('orders', { method: 'POST', headers, body: JSON.stringify(order) });
}
