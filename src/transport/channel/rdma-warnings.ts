/**
 * Tells the operator why a node uses sockets instead of RDMA, and what to do about it. Attempts are repeated forever, so
 * each cause on this node is reported once, and so is each peer.
 */
import { constants } from 'node:os';
import { getSystemErrorName } from 'node:util';
import type { FabricStatus } from '../../platform/addon/binding.ts';
import type { UpgradeFailure } from './mailbox-session.ts';

const { ENOMEM, EPERM } = constants.errno;
const MIB = 2 ** 20;
const OPT_OUT = "set transport to 'tcp'";

export interface RdmaWarningsOptions {
  /** Returns the locked-memory limit in bytes, or undefined if there is none. */
  lockedMemoryLimit(): number | undefined;
  warn(message: string): void;
}

/** The peer of a failed link, and the bytes that a link to it registers. */
export interface RdmaPeer {
  memberIndex: number;
  address: string;
  lockedBytes: number;
}

export class RdmaWarnings {
  readonly #options: RdmaWarningsOptions;
  /** The member indices and the local causes that have been reported. */
  readonly #reported = new Set<number | string>();

  constructor(options: RdmaWarningsOptions) {
    this.#options = options;
  }

  onNoAddon(): void {
    this.#unavailable(`it needs the native addon on Linux. Build it, or ${OPT_OUT}.`);
  }

  onProviderFailed({ why, error = 0 }: FabricStatus, lockedBytes: number): void {
    if (this.#blamesLimit(error, lockedBytes)) return;
    this.#unavailable(`${why}. Check that libfabric is installed and that fi_info lists the device, or ${OPT_OUT}.`);
  }

  onLinkFailed({ stage, error, detail, wasStable }: UpgradeFailure, peer: RdmaPeer): void {
    if (stage === 'open') {
      if (this.#blamesLimit(error, peer.lockedBytes)) return;
      this.#unavailable(`a link cannot be opened (${getSystemErrorName(error)}). Check the device, or ${OPT_OUT}.`);
      return;
    }
    if (wasStable) this.#reported.delete(peer.memberIndex);
    const texts = {
      agree:
        `RDMA is not used with the node at ${peer.address}, so sockets are: ${detail}. Check that node's log, and ` +
        'that it has the same transport and rdmaProvider.',
      prove:
        `The RDMA link to ${peer.address} carries no data, so sockets are used: ${detail}. Check the RDMA network ` +
        `between the nodes, and that listen names the address of the right card, or ${OPT_OUT}.`,
      use:
        `The RDMA link to ${peer.address} failed, so sockets are used until it works again: ${detail}. Check the ` +
        'RDMA network between the nodes.',
    };
    this.#once(peer.memberIndex, texts[stage]);
  }

  /** Reports the locked-memory limit if it explains `error`. The kernel answers EPERM if the limit is 0. */
  #blamesLimit(error: number, lockedBytes: number): boolean {
    const limit = error === -ENOMEM || error === -EPERM ? this.#options.lockedMemoryLimit() : undefined;
    if (limit === undefined) return false;
    this.#once(
      'limit',
      `RDMA cannot register its memory, so sockets are used: the locked-memory limit is ${Math.floor(limit / 1024)} ` +
        `KiB, and each peer needs ${Math.ceil(lockedBytes / MIB)} MiB. Raise the limit (ulimit -l, LimitMEMLOCK, or ` +
        `that of the container runtime), or ${OPT_OUT}.`,
    );
    return true;
  }

  #unavailable(text: string): void {
    this.#once(text, `RDMA is not available, so sockets are used: ${text}`);
  }

  #once(key: number | string, message: string): void {
    if (this.#reported.has(key)) return;
    this.#reported.add(key);
    this.#options.warn(message);
  }
}
