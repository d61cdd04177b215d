/** Tells the Upgrade request of `synod/client` from other requests with that header. */
import { IncomingMessage } from 'node:http';
import { UPGRADE_PROTOCOL } from '../../wire/resp-runs.ts';

const WANTS_UPGRADE = Symbol('wantsUpgrade');

/**
 * An HTTP request whose `upgrade` property is true only if it asks for Synod's own protocol. By default, Node.js passes
 * every request with an Upgrade header to the server's 'upgrade' listener. But curl and Java add `Upgrade: h2c` to
 * ordinary requests, which must still be served as HTTP.
 */
export class UpgradableRequest extends IncomingMessage {
  /**
   * Stores the value that Node.js assigns to `upgrade`. It is not a private field, because the base constructor makes
   * that assignment before private fields exist.
   */
  declare [WANTS_UPGRADE]: boolean | null;

  get upgrade(): boolean {
    if (this[WANTS_UPGRADE] !== true) return false;
    return this.method === 'GET' && this.url === '/routing' && this.headers.upgrade?.toLowerCase() === UPGRADE_PROTOCOL;
  }

  set upgrade(value: boolean | null) {
    this[WANTS_UPGRADE] = value;
  }
}
