/** What the manifests are made for, and what all kinds of them have in common. */

export interface Deployment {
  /** Of the cluster; also of its services. */
  name: string;
  /** How many voting nodes. */
  nodes: number;
  shards: number;
  image: string;
  /** Size of each node's volume, as Kubernetes writes it. */
  storage: string;
}

export const PEER_PORT = 7101;
export const CLIENT_PORT = 7201;
export const MONITOR_PORT = 7301;
export const DATA_PATH = '/data';
export const TLS_PATH = '/tls';
/** `nobody` on Debian and in most images. */
export const NOBODY = 65534;

export function idsOf(nodes: number): number[] {
  return Array.from({ length: nodes }, (_, index) => index + 1);
}

/** Makes the certificates of a deployment in `certs`, and renews them. */
export function certCommandOf({ name, nodes }: Deployment): string {
  return `synod cert certs --nodes ${idsOf(nodes).join(',')} --cluster ${name}`;
}

/** `1@host:7101,2@host:7101,…` for the setting `members`. */
export function membersOf(nodes: number, host: (id: number) => string): string {
  return idsOf(nodes)
    .map((id) => `${id}@${host(id)}:${PEER_PORT}`)
    .join(',');
}

/** Settings of every node in a container, as environment. What differs between nodes is not among them. */
export function settingsOf({ name, shards }: Deployment, members: string): Record<string, string> {
  return {
    SYNOD_CLUSTER: name,
    SYNOD_MEMBERS: members,
    SYNOD_SHARDS: String(shards),
    SYNOD_DIRECTORY: DATA_PATH,
    // The names of members lead to addresses that appear later; a container listens on all of its own.
    SYNOD_LISTEN: `0.0.0.0:${PEER_PORT}`,
    SYNOD_CLIENT_LISTEN: `0.0.0.0:${CLIENT_PORT}`,
    SYNOD_MONITOR_LISTEN: `0.0.0.0:${MONITOR_PORT}`,
    SYNOD_TLS_CA: `${TLS_PATH}/ca.pem`,
  };
}
