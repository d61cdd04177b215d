/** Receives the dashboard's data as server-sent events from the node that served the page. */
import type { Order, Overview, PastOverview } from '../../api/overview.ts';

export interface SourceListener {
  history(past: PastOverview): void;
  overview(now: Overview): void;
  /** Called when the connection is lost. The browser reconnects automatically, and `history` is then called again. */
  gone(): void;
}

export function open(listener: SourceListener): void {
  const events = new EventSource('events');
  events.addEventListener('history', ({ data }) => listener.history(JSON.parse(data)));
  events.onmessage = ({ data }) => listener.overview(JSON.parse(data));
  events.onerror = () => listener.gone();
}

export async function act(order: Order): Promise<void> {
  // The server requires this content type because an HTML form cannot send it. That prevents cross-site request
  // forgery.
  const headers = { 'content-type': 'application/octet-stream' };
  await fetch('orders', { method: 'POST', headers, body: JSON.stringify(order) });
}
