/** A simulated host that runs an in-process cluster in place of a node. */
import { type Cluster, type Node, openCluster } from '../../../../src/index.ts';
import { DIRECTORY, Host } from './host.ts';

export class ClusterHost extends Host {
  replicas = 1;

  protected override async open(): Promise<Node> {
    const { transport: _transport, ...settings } = this.around.settings;
    const { shards, reshard } = this.commandLine;
    const warn = (_fields: object, text: string): void => {
      this.around.trace(`  ${text}`);
      this.onLog?.(text);
    };
    const logger = { debug: () => {}, info: () => {}, warn, error: warn };
    const cluster: Cluster = await openCluster({
      ...settings,
      shards,
      reshard,
      logger,
      directory: DIRECTORY,
      replicas: this.replicas,
    });
    const status = cluster.status.bind(cluster);
    return Object.assign(cluster, { status: () => ({ ...status(), id: this.id }) }) as unknown as Node;
  }
}
