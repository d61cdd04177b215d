/** Sends an encoded body to a node of this release or of 0.14, which has no paths for such bodies. */
import type { HttpClient } from '../../../src/client/http-client.ts';

export function callEncoded(
  client: HttpClient,
  path: '/propose' | '/read',
  parameters: { key: string; shards: number; timeout?: number },
  body: Uint8Array,
): Promise<Uint8Array> {
  const send = (to: string) => client[path === '/read' ? 'query' : 'post'](to, parameters, body);
  return send(`/encoded${path}`).catch((error) =>
    /Unknown path/.test(error.message) ? send(path) : Promise.reject(error),
  );
}
