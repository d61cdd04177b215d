/**
 * Opens a node's HTTP and Redis listeners, if its settings enable them. The listeners use the node's TLS certificates.
 * The certificates and the file of client roles are reloaded when they change.
 */

import type { NodeEndpoint } from '../api/net/endpoints.ts';
import { IPV4_MAPPED, isLoopback } from '../api/net/loopback.ts';
import { combineStatuses } from '../api/status/credential-status.ts';
import { renderMetrics } from '../api/status/prometheus.ts';
import { type NodeConfig, replyBudgetBytes } from '../config/index.ts';
import type { TlsFiles } from '../transport/tls/checks.ts';
import { keyOfKvCommand } from '../wire/kv/single-key.ts';
import { AccessFile } from './access-file.ts';
import { HttpServer } from './http/server.ts';
import { unconfirmedRestore } from './readiness.ts';
import { RedisListener } from './resp/listener.ts';
import { RespServer } from './resp/server.ts';
import { upgradeTo } from './resp/upgrade.ts';
import type { ServedHandle } from './served-handle.ts';
import { loadNodeTls } from './tls.ts';

/**
 * Opens the node's HTTP and Redis listeners, or resolves with undefined if neither is configured. A listener on a
 * non-loopback address uses TLS if the node has TLS settings.
 */
export async function openNodeEndpoint(
  target: ServedHandle,
  config: NodeConfig,
  warn: (text: string) => void,
  tlsFiles?: TlsFiles,
  accessFile?: AccessFile,
): Promise<NodeEndpoint | undefined> {
  const { client, payloadBytesMax, timeoutMs } = config;
  const { listen, insecure, streamsMax } = client;
  const respListen = config.resp.listen;
  if (listen === undefined && respListen === undefined) return undefined;
  // Clients of a listener on a mapped address, such as `::ffff:127.0.0.1`, rely on it to use TLS.
  const isRemote = (address: typeof listen): boolean =>
    address !== undefined && (!isLoopback(address.host) || IPV4_MAPPED.test(address.host));
  const material = isRemote(listen) || isRemote(respListen) ? await loadNodeTls(config, tlsFiles) : undefined;
  const tlsAt = (address: typeof listen) => (isRemote(address) ? material?.options : undefined);
  const keyOfCommand = config.machine === 'kv' ? keyOfKvCommand : undefined;
  const file =
    client.access === undefined ? undefined : (accessFile ?? (await AccessFile.read(client.access, config.cluster)));
  const lineage = target.peers?.members.lineage;
  const cluster = lineage && {
    name: config.cluster,
    id: lineage[lineage.length - 1],
    origins: lineage.slice(0, -1),
    restoredAt: target.peers?.members.restoredAt,
  };
  const identity = { cluster, isUnconfirmed: unconfirmedRestore(target) };
  const options = {
    target,
    ...identity,
    payloadBytesMax,
    timeoutMs,
    insecure,
    keyOfCommand,
    warn,
    access: file?.access,
  };
  const replyBytesMax = replyBudgetBytes(config.memoryBytesMax);
  const limits = { connectionsMax: config.resp.connectionsMax, serverBytesMax: replyBytesMax };
  const http = { ...options, streamsMax, replyBytesMax };
  const resp = new RespServer({ ...options, limits });
  const endpoint = listen && (await HttpServer.open({ ...http, listen, tls: tlsAt(listen), upgrade: upgradeTo(resp) }));
  const redis =
    respListen &&
    (await RedisListener.open(resp, respListen, tlsAt(respListen)).catch(async (error: unknown) => {
      await endpoint?.close();
      throw error;
    }));
  if (redis !== undefined && config.shards > 1)
    warn(
      `Redis clients: with ${config.shards} shards, a transaction, script or MSET fails with CROSSSLOT unless its keys ` +
        'have a common {tag}. To replace a single Redis server, use database 1: end the URL with /1.',
    );
  let tlsInUse = material?.options;
  // The transport loads the same files, and warns of those that cannot be used.
  const unwatchTls = material?.watch(() => {
    if (tlsInUse === material.options) return;
    tlsInUse = material.options;
    endpoint?.renewTls(tlsInUse);
    redis?.renewTls(tlsInUse);
  });
  const unwatchAccess = file?.watch((access) => (endpoint ?? resp).renewAccess(access), warn);
  return {
    url: endpoint?.url ?? '',
    respUrl: redis?.url,
    get isBusy() {
      return redis?.isBusy === true;
    },
    get credentials() {
      const unusableFiles = file?.problem === undefined ? [] : [file.path];
      return combineStatuses([material?.status, { expiry: undefined, unusableFiles }]);
    },
    reloadTls: async () => await material?.reload(),
    samples: () => (endpoint ?? resp).samples(),
    metrics: () => endpoint?.metrics() ?? renderMetrics(resp.samples()),
    suspend: (withinMs) => resp.suspend(withinMs),
    resume() {
      redis?.forgetShards();
      resp.resume();
    },
    async close(withinMs) {
      unwatchTls?.();
      unwatchAccess?.();
      await Promise.all([endpoint?.close(withinMs), redis?.close(withinMs)]);
    },
  };
}
