import { QueryClient } from '@tanstack/react-query';
import { createTRPCClient, createWSClient, retryLink, wsLink } from '@trpc/client';
import { createTRPCOptionsProxy } from '@trpc/tanstack-react-query';
import type { router } from './router.ts'; // `import type` keeps the server's code out of the bundle.

/** When `keepAlive` finds a dead connection, tRPC waits for a closing handshake that never comes. This skips it. */
class ImpatientSocket extends WebSocket {
  constructor(url: string | URL) {
    super(url);
    setTimeout(() => this.readyState === this.CONNECTING && super.close(), 10_000);
  }
  override close() {
    super.close();
    this.dispatchEvent(new CloseEvent('close'));
  }
}

const socket = createWSClient({
  url: `${location.origin.replace('http', 'ws')}/trpc/${document.body.dataset.user}`,
  WebSocket: ImpatientSocket,
  keepAlive: { enabled: true, intervalMs: 5000, pongTimeoutMs: 3000 },
  // The random part keeps all browsers from returning at once.
  retryDelayMs: (attempt) => Math.min(500 * 2 ** attempt, 5000) * (0.5 + Math.random()),
  onClose: (event) => event?.code === 4401 && location.replace('/signed-out'),
});

export const client = createTRPCClient<typeof router>({
  links: [
    retryLink({
      // An error without data means that the connection was lost.
      retry: ({ error }) => !error.data || error.data.reason === 'UNAVAILABLE',
      retryDelayMs: () => 1000,
    }),
    wsLink({ client: socket }),
  ],
});

export const queryClient = new QueryClient();
export const trpc = createTRPCOptionsProxy<typeof router>({ client, queryClient });
