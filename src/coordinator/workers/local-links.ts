/**
 * Simulates links between the replicas of one process, so that tests can cut them. Messages over a cut link are
 * dropped, as they would be between nodes. Each replica has a shared-memory table from which its workers read whether
 * the link to each peer is up.
 */
import { SynodError } from '../../base/errors.ts';
import { createLinkStatus, isLinkUp, setLinkUp } from '../../transport/link-status.ts';

export class LocalLinks {
  readonly #blocks: readonly SharedArrayBuffer[];
  readonly #members: readonly number[];

  /** `members` holds the member index of each local replica. */
  constructor(members: readonly number[]) {
    this.#members = members;
    this.#blocks = members.map(() => createLinkStatus());
    for (const block of this.#blocks) for (const member of members) setLinkUp(block, member, true);
  }

  statusOf(replica: number): SharedArrayBuffer {
    return this.#blocks[replica];
  }

  /** Cuts or restores a link in both directions. Throws ERR_SYNOD_CONFIG if there is no such link. */
  set(one: number, other: number, isUp: boolean): void {
    const ends = [one, other].map((replica) => this.#blocks[replica]);
    if (one === other || ends.includes(undefined as never))
      throw new SynodError(
        'ERR_SYNOD_CONFIG',
        `There is no link between replicas ${one} and ${other}. Pass two different replica indices, numbered ` +
          'from 0.',
      );
    setLinkUp(this.#blocks[one], this.#members[other], isUp);
    setLinkUp(this.#blocks[other], this.#members[one], isUp);
  }

  /** Returns the replicas whose link to `replica` is cut. */
  cutFrom(replica: number): number[] {
    const block = this.#blocks[replica];
    return this.#members.flatMap((member, other) => (other === replica || isLinkUp(block, member) ? [] : [other]));
  }
}
