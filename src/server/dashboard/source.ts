/** Where the page's news come from: server-sent events of the node that served it. */
import type { Order, Overview, PastOverview } from '../monitor/overview.ts';

export interface News {
  history(past: PastOverview): void;
  overview(now: Overview): void;
  /** The connection is lost; the browser tries again by itself, and then `history` comes anew. */
  gone(): void;
}

export function open(news: News): void {
  const events = new EventSource('events');
  events.addEventListener('history', ({ data }) => news.history(JSON.parse(data)));
  events.onmessage = ({ data }) => news.overview(JSON.parse(data));
  events.onerror = () => news.gone();
}

export async function act(order: Order): Promise<void> {
  // Another type than that of forms, so that no other site's page can give orders.
  const headers = { 'content-type': 'application/octet-stream' };
  await fetch('orders', { method: 'POST', headers, body: JSON.stringify(order) });
}
