/** Binds a server to a listen address. Every listener uses this function, so that an address means the same on all ports. */
import { once } from 'node:events';
import type { Server } from 'node:net';

/** Resolves once the server listens. Rejects with the system's error, such as EADDRINUSE. */
export async function bindServer(
  server: Server,
  { host, port }: { host: string; port: number },
  backlog?: number,
): Promise<void> {
  // `::` accepts IPv6 and IPv4, but binding it fails on a kernel without IPv6. Without a host, Node.js binds `::` and
  // falls back to `0.0.0.0`. Without `exclusive`, the workers of node:cluster would share the port and answer in turn.
  server.listen({ host: host === '::' ? undefined : host, port, backlog, exclusive: true });
  await once(server, 'listening');
}
