/**
 * The certificate files of a node as its settings name them, for whoever needs them: the endpoint, the links, and a look before
 * anything of the node is made.
 */
import type { NodeConfig } from '../config/index.ts';
import { TlsCertificates } from '../transport/tls/certificates.ts';

type Files = Parameters<typeof TlsCertificates.load>[0];

/** Undefined for a node without tls. */
export function tlsFilesOf({ tls, cluster, id }: NodeConfig): Files | undefined {
  if (tls === undefined) return undefined;
  const { ca, cert, key, revoked = '' } = tls;
  return { ca, certificate: cert, key, revoked, clusterName: cluster, nodeId: id };
}

/** The node's certificates; undefined without tls. Rejects with ERR_SYNOD_TLS where they could not work. */
export async function loadNodeTls(config: NodeConfig): Promise<TlsCertificates | undefined> {
  const files = tlsFilesOf(config);
  return files === undefined ? undefined : await TlsCertificates.load(files);
}
