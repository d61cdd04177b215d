/**
 * Node identities in certificates. A node's certificate has the subject alternative name `synod-node-<id>` or
 * `synod-node-<id>.<cluster name>`, which binds its id to its key. Host names are not checked, because a node may move
 * to another host.
 */
import type { PeerCertificate } from 'node:tls';

/** Returns the DNS name that a node's certificate must contain. */
export function nodeName(nodeId: number, clusterName: string): string {
  return clusterName === '' ? `synod-node-${nodeId}` : `synod-node-${nodeId}.${clusterName}`;
}

/** Returns true if the certificate names the node and is valid at the wall-clock time `nowMs`. */
export function namesNode(
  certificate: Pick<PeerCertificate, 'subjectaltname' | 'valid_from' | 'valid_to'> | undefined,
  nodeId: number,
  clusterName: string,
  nowMs: number,
): boolean {
  if (certificate?.subjectaltname === undefined) return false;
  if (!(Date.parse(certificate.valid_from) <= nowMs && nowMs <= Date.parse(certificate.valid_to))) return false;
  return hasDnsName(certificate.subjectaltname, nodeName(nodeId, clusterName));
}

/** Returns true if `subjectAltName`, as Node.js prints it, contains this DNS name. Case is ignored. */
export function hasDnsName(subjectAltName: string | undefined, name: string): boolean {
  return dnsNamesOf(subjectAltName).includes(name.toLowerCase());
}

/**
 * Returns the DNS names in `subjectAltName`, in lower case. A name that contains a comma or a quote stays quoted, so
 * that it cannot smuggle in another name.
 */
export function dnsNamesOf(subjectAltName = ''): string[] {
  const entries = subjectAltName.match(/(?:"(?:\\.|[^"\\])*"|[^,"])+/g) ?? [];
  const names = entries.map((entry) => entry.trim()).filter((entry) => entry.startsWith('DNS:'));
  return names.map((entry) => entry.slice('DNS:'.length).toLowerCase());
}
