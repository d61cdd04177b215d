/**
 * Decides which version of the kv machine all members support. A member that was never heard from may still run the
 * previous release. The latest version is agreed once:
 *
 * - every member has announced it, or
 * - a peer reports that it is agreed, or
 * - a majority began a new cluster with it and has met no older member.
 *
 * The result is stored, so a member that is down later disables nothing, and the handshake refuses older peers.
 */
import type { AnnouncedMachine } from '../api/machine-identity.ts';
import { KV_VERSION_LATEST, KV_VERSION_REQUIRED } from '../machine/kv/protocol/layout.ts';
import { KV_LATEST_LEVEL } from '../transport/connection/machine-block.ts';

export type KvSupport = Pick<AnnouncedMachine, 'kvVersion' | 'beganLatest' | 'isNew'>;

/** False for a founder or a new member, whose silence about the latest version means nothing. */
export const knowsCluster = ({ beganLatest, isNew }: KvSupport): boolean => beganLatest !== true && isNew !== true;

export interface KvAgreementPorts {
  others(): readonly number[];
  send(nodeId: number, bytes: Uint8Array): void;
  /** Stores the new knowledge, and announces it in later handshakes. */
  record(support: KvSupport): void;
}

const AGREED = Buffer.from(JSON.stringify({ kvVersion: KV_VERSION_LATEST }));

export class KvAgreement {
  readonly #ports: KvAgreementPorts;
  #own: KvSupport;
  /** What each member said last, by node id. */
  readonly #heard = new Map<number, KvSupport & { isLatest: boolean }>();

  constructor(own: KvSupport, ports: KvAgreementPorts) {
    this.#own = own;
    this.#ports = ports;
  }

  get version(): number {
    return this.#own.kvVersion ?? KV_VERSION_REQUIRED;
  }

  /** True until `version` rests on a handshake in which at least one side knew the cluster. */
  get isOpen(): boolean {
    if (this.version === KV_VERSION_LATEST) return false;
    const heard = this.#ports.others().flatMap((id) => this.#heard.get(id) ?? []);
    return !heard.some((peer) => knowsCluster(peer) || knowsCluster(this.#own));
  }

  /** The members that have not announced the latest version. */
  get missing(): number[] {
    return this.#ports.others().filter((id) => this.#heard.get(id)?.isLatest !== true);
  }

  onHandshake(nodeId: number, level: number, support: KvSupport | undefined): void {
    this.#heard.set(nodeId, { ...support, isLatest: level >= KV_LATEST_LEVEL });
    // The handshake may have carried what this node knew just before.
    const isMember = this.#ports.others().includes(nodeId);
    if (isMember && this.version === KV_VERSION_LATEST && level >= KV_LATEST_LEVEL) this.#ports.send(nodeId, AGREED);
  }

  /** Returns false if the message is not a peer's report of the agreement. */
  onPeerMessage(nodeId: number, bytes: Uint8Array): boolean {
    if (!AGREED.equals(bytes)) return false;
    this.#heard.set(nodeId, { kvVersion: KV_VERSION_LATEST, isLatest: true });
    return true;
  }

  /** Call it whenever the members, or what they said, may have changed. */
  update(): void {
    if (this.version === KV_VERSION_LATEST) return;
    const others = this.#ports.others();
    const heard = others.flatMap((id) => this.#heard.get(id) ?? []);
    const isReported = heard.some(({ kvVersion = 0 }) => kvVersion >= KV_VERSION_LATEST);
    if (this.#own.isNew === true && !isReported && heard.some(knowsCluster)) this.#record({});
    if (heard.some(({ isLatest }) => !isLatest)) {
      if (this.#own.beganLatest === true) this.#record({});
      return;
    }
    const founders = [this.#own, ...heard].filter(({ beganLatest }) => beganLatest === true).length;
    if (heard.length < others.length && !isReported && 2 * founders <= others.length + 1) return;
    this.#record({ kvVersion: KV_VERSION_LATEST });
    for (const id of others) if (this.#heard.has(id)) this.#ports.send(id, AGREED);
  }

  #record(support: KvSupport): void {
    this.#own = support;
    this.#ports.record(support);
  }
}
