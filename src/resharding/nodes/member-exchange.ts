/**
 * Exchanges the reports of resharding (agreement.ts) with the other members. It uses probes instead of links, because
 * the node's workers and transport are stopped during most steps.
 */
import { PROBE_MS_MAX } from '../../base/limits.ts';
import { elsewhereIn, type NodeConfig } from '../../config/index.ts';
import { type AboutCluster, type ReshardNotice, succeeds } from '../../coordinator/membership/description.ts';
import { createProber, serveProbes } from '../../transport/connection/probe.ts';
import type { TlsCertificates } from '../../transport/tls/certificates.ts';
import type { Answer } from './agreement.ts';

type Address = { id: number; host: string; port: number };

export class MemberExchange {
  readonly #config: NodeConfig;
  readonly #material: TlsCertificates | undefined;

  constructor(config: NodeConfig, material: TlsCertificates | undefined) {
    this.#config = config;
    this.#material = material;
  }

  /** Probes every other member once. Answers from other clusters and from earlier generations count as none. */
  poll(clusterId: number, members: readonly Address[]): Promise<Answer[]> {
    const others = members.filter(({ id }) => id !== this.#config.id);
    return Promise.all(
      others.map(async (member) => {
        const moved = elsewhereIn(this.#config.members, member);
        const about =
          (await this.#ask(clusterId, member)) ?? (moved && (await this.#ask(clusterId, { ...member, ...moved })));
        return { id: member.id, about };
      }),
    );
  }

  async #ask(clusterId: number, member: Address): Promise<AboutCluster | undefined> {
    const probe = createProber(this.#material, this.#config.insecure, this.#identity(clusterId));
    try {
      const answer = await probe({ ...member, nodeId: member.id }, PROBE_MS_MAX);
      const about = JSON.parse(answer.about) as AboutCluster;
      const isRelated = about.clusterId === clusterId || succeeds(about, clusterId);
      return answer.hello.nodeId === member.id && isRelated ? about : undefined;
    } catch {
      // reason: a member that is down, or that knows no cluster yet, is asked again.
      return undefined;
    }
  }

  /** Answers probes with `about` and the current notice while `work` runs. The node's transport must be stopped. */
  async serve<Result>(about: AboutCluster, notice: () => ReshardNotice, work: () => Promise<Result>): Promise<Result> {
    const { insecure, listen } = this.#config;
    const describe = (): string => JSON.stringify({ ...about, ...notice() } satisfies AboutCluster);
    const server = await serveProbes(this.#material, insecure, this.#identity(about.clusterId), listen, describe);
    try {
      return await work();
    } finally {
      server.close();
    }
  }

  #identity(clusterId: number): Parameters<typeof createProber>[2] {
    return { clusterId, nodeId: this.#config.id, incarnation: 0, bootCounter: 0, shards: this.#config.shards };
  }
}
