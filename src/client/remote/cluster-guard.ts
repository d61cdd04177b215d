/**
 * Binds a client to the first cluster that answers. The client moves on only to a cluster of the same name that was
 * restored or recovered from one that it has used, and never returns, because nodes of the old cluster may still run.
 */
import {
  ANY_CLUSTER,
  type ClusterIdentity,
  describeCluster,
  formatIdentity,
  isSameCluster,
} from '../../api/cluster-identity.ts';
import { ProcessWarnings } from '../../base/process-warnings.ts';
import { OtherCluster } from './node-pool.ts';

export class ClusterGuard {
  /** The value of `CLUSTER_HEADER` for the client's requests. */
  header = ANY_CLUSTER;
  #own: ClusterIdentity | undefined;
  readonly #usedIds = new Set<number>();
  readonly #warnings = new ProcessWarnings();
  readonly #onMove: () => void;

  /** `onMove` must close the connections to the cluster that the client leaves. */
  constructor(onMove: () => void) {
    this.#onMove = onMove;
  }

  /** Returns an error if the node at `url` must not be used. A node before release 0.7 names no cluster, and passes. */
  check(found: ClusterIdentity | undefined, url: URL): OtherCluster | undefined {
    const own = this.#own;
    if (found === undefined || (own !== undefined && isSameCluster(own, found))) return undefined;
    if (own !== undefined) {
      const place = `${url.origin} belongs to the cluster ${describeCluster(found)}`;
      if (found.name !== own.name || !this.#isSuccessor(found)) {
        const message = `${place}, but this client uses ${describeCluster(own)}. Correct its url, or open a new client for the other cluster.`;
        // The call may still succeed at another node, which would hide the wrong address.
        this.#warnings.emit(message);
        return new OtherCluster(message);
      }
      process.emitWarning(
        `${place}, which has replaced ${describeCluster(own)} by a restore or recovery. This client now uses it. Earlier writes may be lost.`,
        'SynodWarning',
      );
      this.#onMove();
    }
    this.#own = found;
    this.#usedIds.add(found.id);
    this.header = formatIdentity({ ...found, origins: [] });
    return undefined;
  }

  #isSuccessor({ id, origins }: ClusterIdentity): boolean {
    const isOutdated = this.#usedIds.has(id) || this.#own?.origins.includes(id);
    return !isOutdated && origins.some((origin) => this.#usedIds.has(origin));
  }
}
