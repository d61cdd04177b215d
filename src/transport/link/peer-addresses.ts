/**
 * The resolved addresses of one member. They are kept fresh while its link is up, because the stand-in thread dials the
 * member when the transport is blocked, and must not start lookups of its own.
 */
import { isIP } from 'node:net';
import type { Resolution, Resolve } from '../../api/net/name-lookup.ts';
import type { Elsewhere, Target } from '../connection/dialer.ts';

const REFRESH_MS = 30_000;

export class PeerAddresses {
  readonly #member: Elsewhere & { nodeId: number };
  readonly #resolve: Resolve | undefined;
  readonly #known = new Map<string, Resolution['addresses']>();
  #refreshAtMs = 0;

  /** Later changes to the address of `member` are seen. */
  constructor(member: Elsewhere & { nodeId: number }, resolve: Resolve | undefined) {
    this.#member = member;
    this.#resolve = resolve;
  }

  /** The member's addresses that can be dialed without a lookup. */
  get targets(): Target[] {
    const { nodeId } = this.#member;
    return this.#places.flatMap(({ host, port }) => {
      if (!this.#needsLookup(host)) return [{ nodeId, host, port }];
      const addresses = this.#known.get(host) ?? [];
      return addresses.length > 0 ? [{ nodeId, host, port, addresses }] : [];
    });
  }

  /** Returns undefined if `host` needs no lookup. */
  resolve(host: string): Promise<Resolution> | undefined {
    if (!this.#needsLookup(host)) return undefined;
    return this.#resolve?.(host).then((found) => {
      this.#known.set(host, found.addresses);
      return found;
    });
  }

  keepFresh(nowMs: number): void {
    if (nowMs < this.#refreshAtMs) return;
    this.#refreshAtMs = nowMs + REFRESH_MS;
    for (const { host } of this.#places) void this.resolve(host);
  }

  /** Makes the next `keepFresh` look the names up. A member that has reconnected may have moved. */
  expire(): void {
    this.#refreshAtMs = 0;
  }

  get #places(): { host: string; port: number }[] {
    const { elsewhere } = this.#member;
    return elsewhere === undefined ? [this.#member] : [this.#member, elsewhere];
  }

  #needsLookup(host: string): boolean {
    return this.#resolve !== undefined && isIP(host) === 0;
  }
}
