/** An HTTP endpoint as a node opens it, with the pipelined protocol behind an Upgrade. */
import { type ClientEndpointOptions, HttpServer } from '../../src/server/http/server.ts';
import { RespServer } from '../../src/server/resp/server.ts';
import { upgradeTo } from '../../src/server/resp/upgrade.ts';

/** `upgrade: false` leaves only HTTP. */
export type EndpointOptions = Omit<ClientEndpointOptions, 'upgrade'> & { upgrade?: RespServer | false };

export function openEndpoint(options: EndpointOptions): Promise<HttpServer> {
  const { upgrade = new RespServer(options) } = options;
  return HttpServer.open({ ...options, upgrade: upgrade === false ? undefined : upgradeTo(upgrade) });
}
