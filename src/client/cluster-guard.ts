/**
 * Binds a client to the first cluster that answers. The client moves on only to a later restore or recovery with the
 * same name and a common ancestor. It never returns to an earlier one, whose nodes may still run.
 */
import {
  ANY_CLUSTER,
  type ClusterIdentity,
  describeCluster,
  formatIdentity,
  isSameCluster,
} from '../api/cluster-identity.ts';
import { ProcessWarnings } from '../base/process-warnings.ts';
import { OtherCluster } from './node-pool.ts';

export class ClusterGuard {
  /** The value of `CLUSTER_HEADER` for the client's requests. */
  header = ANY_CLUSTER;
  #own: ClusterIdentity | undefined;
  readonly #usedIds = new Set<number>();
  /** The latest `restoredAt` among the nodes of the present cluster, and that of the cluster before it. 0 if unknown. */
  #restoredAt = 0;
  #formerRestoredAt = 0;
  readonly #warnings = new ProcessWarnings();
  readonly #onMove: () => void;

  /** `onMove` must close the connections to the cluster that the client leaves. */
  constructor(onMove: () => void) {
    this.#onMove = onMove;
  }

  /**
   * Returns an error if the node at `url` must not be used. An answer that names no cluster, such as a proxy's, passes.
   */
  check(found: ClusterIdentity | undefined, url: URL): OtherCluster | undefined {
    const own = this.#own;
    if (found === undefined) return undefined;
    if (own !== undefined && isSameCluster(own, found)) {
      // All restores of one backup have the same id.
      if ((found.restoredAt ?? Number.POSITIVE_INFINITY) < this.#formerRestoredAt)
        return this.#refuse(`${url.origin} belongs to an earlier restore of ${describeCluster(own)}. Stop that node.`);
      this.#restoredAt = Math.max(this.#restoredAt, found.restoredAt ?? 0);
      return undefined;
    }
    if (own !== undefined) {
      const place = `${url.origin} belongs to the cluster ${describeCluster(found)}`;
      const both = `${place}, but this client uses ${describeCluster(own)}`;
      if (found.name !== own.name || !this.#isRelated(own, found))
        return this.#refuse(`${both}. Correct its url, or open a new client for the other cluster.`);
      if (!this.#isLater(own, found))
        return this.#refuse(
          `${both}, and follows only later restores. Stop that node if it is outdated, or open a new client for its cluster.`,
        );
      process.emitWarning(
        `${place}, which has replaced ${describeCluster(own)} by a restore or recovery. This client now uses it. Earlier writes may be lost.`,
        'SynodWarning',
      );
      this.#onMove();
    }
    this.#own = found;
    this.#usedIds.add(found.id);
    this.#formerRestoredAt = this.#restoredAt;
    this.#restoredAt = found.restoredAt ?? 0;
    this.header = formatIdentity({ name: found.name, id: found.id, origins: [] });
    return undefined;
  }

  #refuse(message: string): OtherCluster {
    // The call may still succeed at another node, which would hide the wrong address.
    this.#warnings.emit(message);
    return new OtherCluster(message);
  }

  #isRelated(own: ClusterIdentity, { id, origins }: ClusterIdentity): boolean {
    return [id, ...origins].some((one) => this.#usedIds.has(one) || own.origins.includes(one));
  }

  #isLater(own: ClusterIdentity, { id, origins, restoredAt }: ClusterIdentity): boolean {
    if (restoredAt !== undefined) return restoredAt > this.#restoredAt;
    // Without a time, only the lineage shows the order.
    if (this.#restoredAt > 0) return origins.includes(own.id) && !this.#usedIds.has(id);
    const isOutdated = this.#usedIds.has(id) || own.origins.includes(id);
    return !isOutdated && origins.some((origin) => this.#usedIds.has(origin));
  }
}
