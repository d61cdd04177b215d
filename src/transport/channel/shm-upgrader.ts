/**
 * Upgrades links between processes on one host from sockets to shared memory. See native/src/shm.
 *
 * A peer is on this host if it has one of this host's addresses and the same kernel boot id. Mapping the peer's memory
 * also requires the same user and PID namespace. If the mapping fails, the link keeps using its sockets.
 */
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { networkInterfaces } from 'node:os';
import { isLoopback } from '../../api/net/loopback.ts';
import { CONTROL_MAILBOX_BYTES, MAILBOX_BYTES } from '../../base/limits.ts';
import type { NativeBinding, SharedMailbox } from '../../platform/addon/binding.ts';
import { STREAM_CONTROL } from '../transport.ts';
import type { ChannelUpgrader, UpgradeLink, UpgradeSession } from './channel.ts';
import { RegionIds } from './mailbox-channel.ts';
import { MailboxSession, type Mechanism } from './mailbox-session.ts';

/**
 * The size of an offer, which tells the peer how to map a shared-memory mailbox. It holds the process id, file
 * descriptor and capacity as 32-bit words, followed by a nonce.
 */
const OFFER_BYTES = 28;
const NONCE_BYTES = 16;

export interface ShmUpgraderOptions {
  binding: NativeBinding | undefined;
  isEnabled: boolean;
  /**
   * How long, in nanoseconds, a thread that waits for data in shared memory busy-polls before it sleeps. It should be 0
   * unless there are spare cores.
   */
  spinNs: number;
  now(): number;
}

export class ShmUpgrader implements ChannelUpgrader {
  readonly kind = 'shm';
  readonly #options: ShmUpgraderOptions;
  readonly #regions: RegionIds | undefined;
  readonly #context: Uint8Array | undefined;

  constructor(options: ShmUpgraderOptions) {
    this.#options = options;
    this.#regions = options.binding === undefined ? undefined : new RegionIds(options.binding);
    this.#context = hostContext();
  }

  begin(link: UpgradeLink): UpgradeSession | undefined {
    const { binding, isEnabled, now } = this.#options;
    if (!isEnabled || binding === undefined || this.#context === undefined) return undefined;
    if (!isThisHost(link.remoteAddress)) return undefined;
    const regions = this.#regions as RegionIds;
    return new MailboxSession(link, this.#mechanism(binding, this.#context), { binding, regions, now });
  }

  close(): void {}

  #mechanism(binding: NativeBinding, context: Uint8Array): Mechanism {
    const { spinNs } = this.#options;
    return {
      kind: 'shm',
      context: () => context,
      offerBytes: OFFER_BYTES,
      isReady: () => true,
      provider: () => '',
      open: (lane) => binding.shmOpen(lane === STREAM_CONTROL ? CONTROL_MAILBOX_BYTES : MAILBOX_BYTES, spinNs),
      offerOf: (link) => encodeOffer(binding.shmDescribe(link) as SharedMailbox),
      meet: (link, offer, _isDialer, onWake) => {
        const { pid, fd, nonce, capacity } = decodeOffer(offer);
        return binding.shmAttach(link, pid, fd, nonce, capacity, onWake);
      },
      stateOf: (link) => binding.linkState(link),
      abandon: (link) => binding.linkClose(link),
      onOutcome: () => {},
    };
  }
}

export function encodeOffer({ pid, fd, capacity, nonce }: SharedMailbox): Uint8Array {
  return Buffer.concat([new Uint8Array(new Int32Array([pid, fd, capacity]).buffer), nonce]);
}

export function decodeOffer(bytes: Uint8Array): SharedMailbox {
  const words = new Int32Array(Uint8Array.from(bytes.subarray(0, OFFER_BYTES - NONCE_BYTES)).buffer);
  return {
    pid: words[0],
    fd: words[1],
    capacity: words[2],
    nonce: Uint8Array.from(bytes.subarray(OFFER_BYTES - NONCE_BYTES)),
  };
}

/** Returns a digest of this host's boot id, or undefined if the system has none. */
function hostContext(): Uint8Array | undefined {
  try {
    return createHash('sha256').update(readFileSync('/proc/sys/kernel/random/boot_id')).digest();
  } catch {
    return undefined;
  }
}

/** Returns true if the address belongs to this host. */
export function isThisHost(address: string): boolean {
  if (isLoopback(address)) return true;
  const plain = address.replace(/^::ffff:/, '');
  return Object.values(networkInterfaces()).some((entries) => entries?.some((entry) => entry.address === plain));
}
