/**
 * Brings the nodes of a cluster to one time zone for the user's machine, whose local times would otherwise differ. A new
 * node's zone is open: it gives way to a peer's zone, and becomes final before the node can have applied a command.
 */
import { type AnnouncedMachine, differInZone, isSameMachine } from '../../api/machine-identity.ts';
import type { MachineDeployment } from './machine-deployment.ts';

const ADVICE = 'Replicas diverge if it uses local times. Stop one node and change timeZone in its machine.json.';

export class ZoneAgreement {
  readonly #deployment: MachineDeployment;
  readonly #warn: (text: string) => void;

  constructor(deployment: MachineDeployment, warn: (text: string) => void) {
    this.#deployment = deployment;
    this.#warn = warn;
  }

  /** Warns if the peer's zone and this node's are final and differ, unless its previous handshake had the same zone. */
  compare(nodeId: number, peer: AnnouncedMachine, previous: AnnouncedMachine | undefined): void {
    const own = this.#deployment.announced;
    if (!differInZone(peer, own) || own.isZoneOpen || peer.isZoneOpen || peer.timeZone === previous?.timeZone) return;
    this.#warn(
      `Node ${nodeId} runs the machine in the time zone ${peer.timeZone}, and this node in ${own.timeZone}. ${ADVICE}`,
    );
  }

  /** Takes over the peer's zone if this node must give way. Returns true if it did, and the workers must then restart. */
  adopt(peer: AnnouncedMachine): boolean {
    const own = this.#deployment.announced;
    if (own.isZoneOpen !== true || !differInZone(own, peer)) return false;
    // Of two new nodes, the one whose zone sorts first gives way.
    if (peer.isZoneOpen === true && `${own.timeZone}` >= `${peer.timeZone}`) return false;
    this.#deployment.noteZone(peer);
    return true;
  }

  /**
   * True if this node's zone is open, and no member can end up in another one. `others` has the announcement of each
   * other member, or undefined if there has been none.
   *
   * A majority with the same open zone is not enough, because one of them may be giving way to a third node. A node
   * that has heard every member has the zone that sorts last. Waiting for that costs nothing, since neither a first
   * start nor the installation of a machine proceeds without every member.
   */
  canSettle(others: readonly (AnnouncedMachine | undefined)[]): boolean {
    const own = this.#deployment.announced;
    if (own.isZoneOpen !== true) return false;
    const heard = others.filter((peer) => peer !== undefined);
    const peers = heard.filter((peer) => isSameMachine(peer, own));
    if (peers.some((peer) => peer.isZoneOpen !== true && !differInZone(peer, own))) return true;
    return heard.length === others.length && 2 * (peers.length + 1) > others.length + 1;
  }

  /** Makes this node's zone final. */
  settle(): void {
    this.#deployment.noteZone({ ...this.#deployment.announced, isZoneOpen: false });
  }
}
