/** Receives the dashboard's data as server-sent events from the node that served the page. */
import type { Order, Overview, PastOverview } from '../../api/status/overview.ts';

export interface SourceListener {
  history(past: PastOverview): void;
  overview(now: Overview): void;
  /** Called when the connection is lost. It is opened again, and `history` is then called again. */
  gone(): void;
}

/** A connection can die without an error, as when its node hangs. A node sends an overview each second. */
const SILENCE_MS = 5000;
const RECONNECT_MS = 1000;

export function open(listener: SourceListener): void {
  const events = new EventSource('events');
  const reconnect = (): void => {
    clearTimeout(silence);
    events.close();
    setTimeout(() => open(listener), RECONNECT_MS);
    listener.gone();
  };
  let silence = setTimeout(reconnect, SILENCE_MS);
  events.addEventListener('history', ({ data }) => listener.history(JSON.parse(data)));
  events.onmessage = ({ data }) => {
    clearTimeout(silence);
    silence = setTimeout(reconnect, SILENCE_MS);
    listener.overview(JSON.parse(data));
  };
  // An EventSource would give up after an HTTP error, such as a proxy's 502.
  events.onerror = reconnect;
}

export async function act(order: Order): Promise<void> {
  // The server requires this content type because an HTML form cannot send it. That prevents cross-site request
  // forgery.
  const headers = { 'content-type': 'application/octet-stream' };
  await fetch('orders', { method: 'POST', headers, body: JSON.stringify(order) });
}
