/**
 * Upgrades links from sockets to RDMA through libfabric, so that the peer writes directly into this node's registered
 * receive buffers. See native/src/fabric.
 *
 * The libfabric provider is opened when the first eligible link comes up. It is reopened after repeated failures if no
 * link uses it, because a network card may have been reset. RDMA addresses, keys and tokens are exchanged over the
 * sockets, so the upgrade requires TLS, a loopback connection or the `insecure` setting.
 *
 * A link registers all its memory when it is opened, so that a lack of lockable memory shows before frames are switched.
 */
import { createHash } from 'node:crypto';
import { isLoopback } from '../../api/net/loopback.ts';
import { CONTROL_MAILBOX_BYTES, MAILBOX_BYTES, UPGRADE_RETRY_MS_MAX } from '../../base/limits.ts';
import {
  type FabricStatus,
  NATIVE_LINK_CLOSED,
  NATIVE_LINK_UP,
  type NativeBinding,
} from '../../platform/addon/binding.ts';
import { STREAM_BULK, STREAM_CONTROL } from '../transport.ts';
import type { ChannelUpgrader, UpgradeLink, UpgradeSession } from './channel.ts';
import { RegionIds } from './mailbox-channel.ts';
import { MailboxSession, type Mechanism } from './mailbox-session.ts';
import { lockedMemoryLimit } from './rdma-devices.ts';
import { RdmaWarnings } from './rdma-warnings.ts';

const OFFER_BYTES = 208;
/**
 * The libfabric provider is closed and reopened after this many consecutive failed attempts to upgrade a link to RDMA.
 */
const FAILURES_MAX = 3;

export interface RdmaUpgraderOptions {
  binding: NativeBinding | undefined;
  /** The `transport` setting. RDMA is experimental and not encrypted, so it is used only with 'rdma'. */
  transport: 'auto' | 'tcp' | 'shm' | 'rdma';
  provider: 'auto' | 'verbs' | 'efa' | 'tcp' | 'shm';
  /** The local IP address on which to open the libfabric provider. With '', the provider chooses the address. */
  address: string;
  /** The `insecure` setting: upgrades may be negotiated over unencrypted connections. */
  isInsecureAllowed: boolean;
  /** Receives a message for the operator that says why sockets are used. */
  warn(message: string): void;
  now(): number;
}

export class RdmaUpgrader implements ChannelUpgrader {
  readonly kind = 'rdma';
  readonly #options: RdmaUpgraderOptions;
  readonly #regions: RegionIds | undefined;
  readonly #warnings: RdmaWarnings;
  /** The bytes that a link to one peer registers, which are the same for all peers. */
  #lockedBytes = 0;
  #domain = 0;
  #status: FabricStatus = { state: 'opening', why: '' };
  #openedMs = 0;
  /** The number of consecutive failed attempts to upgrade a link to RDMA. */
  #failures = 0;
  readonly #links = new Set<number>();

  constructor(options: RdmaUpgraderOptions) {
    this.#options = options;
    this.#regions = options.binding === undefined ? undefined : new RegionIds(options.binding);
    this.#warnings = new RdmaWarnings({ lockedMemoryLimit, warn: options.warn });
  }

  /** The state of libfabric: the provider in use, or the reason why none is available. */
  get status(): FabricStatus {
    return this.#status;
  }

  begin(link: UpgradeLink): UpgradeSession | undefined {
    const { binding, now } = this.#options;
    if (!this.#isAllowed(link)) return undefined;
    if (binding === undefined) {
      this.#warnings.onNoAddon();
      return undefined;
    }
    const sources = [...link.sourcesOf(STREAM_BULK), ...link.sourcesOf(STREAM_CONTROL)];
    this.#lockedBytes = sources.reduce((sum, { length }) => sum + length, MAILBOX_BYTES + CONTROL_MAILBOX_BYTES);
    if (this.#domain === 0) this.#open(binding);
    const regions = this.#regions as RegionIds;
    return new MailboxSession(link, this.#mechanism(binding, link), { binding, regions, now });
  }

  #isAllowed({ isAuthenticated, remoteAddress }: UpgradeLink): boolean {
    const { transport, isInsecureAllowed } = this.#options;
    if (!isAuthenticated && !isLoopback(remoteAddress) && !isInsecureAllowed) return false;
    return transport === 'rdma';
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
      if (this.#status.state === 'failed') this.#warnings.onProviderFailed(this.#status, this.#lockedBytes);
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
    return [...this.#links].some((link) => binding.linkState(link) === NATIVE_LINK_UP);
  }

  /** Opens one end of a stream and registers the rings from which it sends. Returns its handle, or a negative errno. */
  #openLink(binding: NativeBinding, lane: number, sources: readonly Uint8Array[], onWake: () => void): number {
    const link = binding.fabricLink(
      this.#domain,
      lane === STREAM_CONTROL ? CONTROL_MAILBOX_BYTES : MAILBOX_BYTES,
      onWake,
    );
    if (link < 0) return link;
    for (const source of sources) {
      const error = binding.fabricSource(link, (this.#regions as RegionIds).of(source));
      if (error === 0) continue;
      binding.linkClose(link);
      return error;
    }
    for (const old of this.#links) if (binding.linkState(old) === NATIVE_LINK_CLOSED) this.#links.delete(old);
    this.#links.add(link);
    return link;
  }

  #mechanism(binding: NativeBinding, peer: UpgradeLink): Mechanism {
    const provider = (): string => this.#status.provider ?? '';
    return {
      kind: 'rdma',
      context: () => providerContext(provider()),
      offerBytes: OFFER_BYTES,
      isReady: () => this.#isReady(binding),
      provider,
      open: (lane, onWake) => this.#openLink(binding, lane, peer.sourcesOf(lane), onWake),
      offerOf: (link) => binding.fabricOffer(link) as Uint8Array,
      meet: (link, offer, isDialer) => binding.fabricMeet(link, offer, isDialer),
      stateOf: (link) => binding.linkState(link),
      abandon: (link) => binding.linkClose(link),
      onOutcome: (isUp) => {
        this.#failures = isUp ? 0 : this.#failures + 1;
      },
      onFailure: (failure) => {
        const { memberIndex, remoteAddress: address } = peer;
        this.#warnings.onLinkFailed(failure, { memberIndex, address, lockedBytes: this.#lockedBytes });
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
