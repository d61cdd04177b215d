/**
 * Loads a node's TLS certificates and its access file before the workers start, so that an invalid file fails the start
 * before it has changed anything.
 *
 * `synod node` can replace the thread that runs the node, and `hostThread` passes two things on to the next one: the
 * contents of files that are pipes, which cannot be read twice, and the last valid contents, which stand in for a file
 * that has become invalid.
 */
import type { NodeConfig } from '../config/index.ts';
import { hostThread } from '../coordinator/workers/thread-sharing.ts';
import { AccessFile } from '../server/access-file.ts';
import { loadNodeTls, tlsFilesOf } from '../server/tls.ts';
import type { TlsCertificates } from '../transport/tls/certificates.ts';

export interface Credentials {
  /** Undefined if the node has no TLS settings. */
  certificates: TlsCertificates | undefined;
  /** Undefined without `client.access`, or if the node serves no clients. */
  accessFile: AccessFile | undefined;
}

export async function loadCredentials(config: NodeConfig): Promise<Credentials> {
  // One writer may fill the pipes in turn, so the certificates stay first.
  const certificates = await loadCertificates(config);
  return { certificates, accessFile: await loadAccessFile(config) };
}

async function loadCertificates(config: NodeConfig): Promise<TlsCertificates | undefined> {
  const { piped = {}, certificates: working } = hostThread;
  const files = tlsFilesOf(config);
  const loaded = await loadNodeTls(config, files && { ...files, working, ...(piped.tls && { piped: piped.tls }) });
  piped.tls = loaded?.files.piped;
  return loaded;
}

async function loadAccessFile({ client, resp, cluster }: NodeConfig): Promise<AccessFile | undefined> {
  if (client.access === undefined || (client.listen ?? resp.listen) === undefined) return undefined;
  const { piped = {}, access: working, onAccess } = hostThread;
  const file =
    working === undefined || piped.access !== undefined
      ? await AccessFile.read(client.access, cluster, piped.access)
      : AccessFile.resume(client.access, cluster, working);
  piped.access = file.piped;
  file.onEntries = onAccess;
  onAccess?.(file.entries);
  return file;
}
