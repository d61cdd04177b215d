/**
 * Upgrades links from sockets to RDMA through libfabric, so that the peer writes directly into this node's registered
 * receive buffers. See native/src/fabric.
 *
 * The libfabric provider is opened when the first eligible link comes up. It is reopened after repeated failures if no
 * link uses it, because a network card may have been reset. RDMA addresses, keys and tokens are exchanged over the
 * sockets, so the upgrade requires TLS, a loopback connection or the `insecure` setting.
 */
import { createHash } from 'node:crypto';
import { CONTROL_MAILBOX_BYTES, MAILBOX_BYTES, UPGRADE_RETRY_MS_MAX } from '../../base/limits.ts';
import {
  type FabricStatus,
  NATIVE_LINK_CLOSED,
  NATIVE_LINK_UP,
  type NativeBinding,
} from '../../platform/addon/binding.ts';
import { isLoopback } from '../connection/peer-socket.ts';
import { STREAM_CONTROL } from '../transport.ts';
import type { ChannelUpgrader, UpgradeLink, UpgradeSession } from './channel.ts';
import { RegionIds } from './mailbox-channel.ts';
import { MailboxSession, type Mechanism } from './mailbox-session.ts';
import { isThisHost } from './shm-upgrader.ts';

const OFFER_BYTES = 208;
/**
 * The libfabric provider is closed and reopened after this many consecutive failed attempts to upgrade a link to RDMA.
 */
const FAILURES_MAX = 3;

export interface RdmaUpgraderOptions {
  binding: NativeBinding | undefined;
  isEnabled: boolean;
  provider: 'auto' | 'verbs' | 'efa' | 'tcp' | 'shm';
  /** The local IP address on which to open the libfabric provider. With '', the provider chooses the address. */
  address: string;
  /** If true, RDMA is used even for peers on this host, which would otherwise use shared memory. */
  isForSameHost: boolean;
  /** The `insecure` setting: upgrades may be negotiated over unencrypted connections. */
  isInsecureAllowed: boolean;
  /** Called when the libfabric provider becomes ready or fails. */
  onStatus(status: FabricStatus): void;
  now(): number;
}

export class RdmaUpgrader implements ChannelUpgrader {
  readonly kind = 'rdma';
  readonly #options: RdmaUpgraderOptions;
  readonly #regions: RegionIds | undefined;
  #domain = 0;
  #status: FabricStatus = { state: 'opening', why: '' };
  #openedMs = 0;
  /** The number of consecutive failed attempts to upgrade a link to RDMA. */
  #failures = 0;
  readonly #links = new Set<number>();

  constructor(options: RdmaUpgraderOptions) {
    this.#options = options;
    this.#regions = options.binding === undefined ? undefined : new RegionIds(options.binding);
  }

  /** The state of libfabric: the provider in use, or the reason why none is available. */
  get status(): FabricStatus {
    return this.#status;
  }

  begin(link: UpgradeLink): UpgradeSession | undefined {
    const { binding, isEnabled, isForSameHost, isInsecureAllowed, now } = this.#options;
    if (!isEnabled || binding === undefined) return undefined;
    if (!isForSameHost && isThisHost(link.remoteAddress)) return undefined;
    if (!link.isAuthenticated && !isLoopback(link.remoteAddress) && !isInsecureAllowed) return undefined;
    if (this.#domain === 0) this.#open(binding);
    const regions = this.#regions as RegionIds;
    return new MailboxSession(link, this.#mechanism(binding), { binding, regions, now });
  }

  close(): void {
    if (this.#domain !== 0) this.#options.binding?.fabricClose(this.#domain);
    this.#domain = 0;
    this.#status = { state: 'failed', why: 'closed' };
  }

  #open(binding: NativeBinding): void {
    this.#openedMs = this.#options.now();
    this.#status = { state: 'opening', why: '' };
    const domain = binding.fabricOpen(this.#options.provider, this.#options.address, () => {
      if (domain !== this.#domain) return;
      this.#status = binding.fabricStatus(domain);
      this.#options.onStatus(this.#status);
    });
    this.#domain = domain;
  }

  /**
   * Returns true if the libfabric provider is ready. If the provider has failed, or upgrades keep failing while no link
   * uses it, this first closes and reopens it.
   */
  #isReady(binding: NativeBinding): boolean {
    const isStale = this.#status.state === 'failed' || (this.#failures >= FAILURES_MAX && !this.#hasLinkUp(binding));
    if (this.#domain !== 0 && isStale && this.#options.now() - this.#openedMs > UPGRADE_RETRY_MS_MAX) {
      binding.fabricClose(this.#domain);
      this.#failures = 0;
      this.#open(binding);
    }
    return this.#status.state === 'ready';
  }

  #hasLinkUp(binding: NativeBinding): boolean {
    for (const link of this.#links) if (binding.linkState(link) === NATIVE_LINK_CLOSED) this.#links.delete(link);
    return [...this.#links].some((link) => binding.linkState(link) === NATIVE_LINK_UP);
  }

  #mechanism(binding: NativeBinding): Mechanism {
    const provider = (): string => this.#status.provider ?? '';
    return {
      kind: 'rdma',
      context: () => providerContext(provider()),
      offerBytes: OFFER_BYTES,
      isReady: () => this.#isReady(binding),
      provider,
      open: (lane, onWake) => {
        const capacity = lane === STREAM_CONTROL ? CONTROL_MAILBOX_BYTES : MAILBOX_BYTES;
        const link = binding.fabricLink(this.#domain, capacity, onWake);
        if (link > 0) this.#links.add(link);
        return link;
      },
      offerOf: (link) => binding.fabricOffer(link) as Uint8Array,
      meet: (link, offer, isDialer) => binding.fabricMeet(link, offer, isDialer),
      stateOf: (link) => binding.linkState(link),
      abandon: (link) => binding.linkClose(link),
      onOutcome: (isUp) => {
        this.#failures = isUp ? 0 : this.#failures + 1;
      },
    };
  }
}

/**
 * Returns a digest of the libfabric provider's name. The two nodes compare digests, because both must use the same
 * provider.
 */
function providerContext(provider: string): Uint8Array {
  return createHash('sha256').update(`synod fabric 1 ${provider}`).digest();
}
