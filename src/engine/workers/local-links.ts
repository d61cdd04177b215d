/**
 * Links between replicas of one process, for drills: a cut one drops what goes over it, as between nodes. Each replica has a link status block, of which its
 * workers read one word per peer.
 */
import { SynodError } from '../../base/errors.ts';
import { createLinkStatus, isLinkUp, setLinkUp } from '../../transport/link-status.ts';

export class LocalLinks {
  readonly #blocks: readonly SharedArrayBuffer[];
  readonly #members: readonly number[];

  /** `members`: those of the replicas here. */
  constructor(members: readonly number[]) {
    this.#members = members;
    this.#blocks = members.map(() => createLinkStatus());
    for (const block of this.#blocks) for (const member of members) setLinkUp(block, member, true);
  }

  statusOf(replica: number): SharedArrayBuffer {
    return this.#blocks[replica];
  }

  /** In both directions. Throws ERR_SYNOD_CONFIG where there is no such link. */
  set(one: number, other: number, isUp: boolean): void {
    const ends = [one, other].map((replica) => this.#blocks[replica]);
    if (one === other || ends.includes(undefined as never))
      throw new SynodError(
        'ERR_SYNOD_CONFIG',
        `There is no link between replicas ${one} and ${other}: both count from 0.`,
      );
    setLinkUp(this.#blocks[one], this.#members[other], isUp);
    setLinkUp(this.#blocks[other], this.#members[one], isUp);
  }

  /** Replicas that this one has no link to. */
  cutFrom(replica: number): number[] {
    const block = this.#blocks[replica];
    return this.#members.flatMap((member, other) => (other === replica || isLinkUp(block, member) ? [] : [other]));
  }
}
