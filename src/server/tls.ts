/**
 * Finds and loads the certificate files named in a node's TLS settings. They are used by the client endpoint, the
 * connections between nodes and the startup checks.
 */
import { type NodeConfig, storedMemberCount } from '../config/index.ts';
import { TlsCertificates } from '../transport/tls/certificates.ts';

type Files = Parameters<typeof TlsCertificates.load>[0];

/** Returns the paths and names needed to load the node's certificates, or undefined if the node has no TLS settings. */
export function tlsFilesOf({ tls, cluster, id, members, directory }: NodeConfig): Files | undefined {
  if (tls === undefined) return undefined;
  const { ca, cert, key, revoked = '' } = tls;
  const isAlone = ((directory === undefined ? undefined : storedMemberCount(directory)) ?? members.length) === 1;
  return { ca, certificate: cert, key, revoked, clusterName: cluster, nodeId: id, isAlone };
}

/**
 * Loads the node's certificates, if it has TLS settings. Rejects with ERR_SYNOD_TLS if they are unusable. Pass the `files`
 * of an earlier result to load them a second time.
 */
export async function loadNodeTls(
  config: NodeConfig,
  files = tlsFilesOf(config),
): Promise<TlsCertificates | undefined> {
  return files === undefined ? undefined : await TlsCertificates.load(files);
}
