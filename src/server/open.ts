/**
 * Opens a node's HTTP and Redis listeners, if its settings enable them. The listeners use the node's TLS certificates.
 * The certificates and the file of client roles are reloaded when they change.
 */

import type { NodeEndpoint } from '../api/endpoints.ts';
import { renderMetrics } from '../api/prometheus.ts';
import { isLoopback, type NodeConfig, readAccessFile, replyBudgetBytes } from '../config/index.ts';
import { keyOfKvCommand } from '../machine/kv/protocol/single-key.ts';
import { versionOf } from '../transport/tls/certificates.ts';
import { Authorizer } from './auth.ts';
import { HttpServer } from './http/server.ts';
import { RedisListener } from './resp/listener.ts';
import { RespServer } from './resp/server.ts';
import { upgradeTo } from './resp/upgrade.ts';
import type { ClientTarget } from './target.ts';
import { loadNodeTls } from './tls.ts';

const FILES_CHECK_MS = 2000;

/**
 * Opens the node's HTTP and Redis listeners, or resolves with undefined if neither is configured. A listener on a
 * non-loopback address uses TLS if the node has TLS settings.
 */
export async function openNodeEndpoint(
  target: ClientTarget,
  config: NodeConfig,
  warn: (text: string) => void,
): Promise<NodeEndpoint | undefined> {
  const { client, payloadBytesMax, timeoutMs } = config;
  const { listen, insecure, streamsMax } = client;
  const respListen = config.resp.listen;
  if (listen === undefined && respListen === undefined) return undefined;
  const isRemote = (address: typeof listen): boolean => address !== undefined && !isLoopback(address.host);
  const material = isRemote(listen) || isRemote(respListen) ? await loadNodeTls(config) : undefined;
  const tlsAt = (address: typeof listen) => (isRemote(address) ? material?.options : undefined);
  const keyOfCommand = config.machine === 'kv' ? keyOfKvCommand : undefined;
  const file = client.access === undefined ? undefined : await AccessFile.read(client.access, config.cluster);
  const lineage = target.peers?.members.lineage;
  const cluster = lineage && { name: config.cluster, id: lineage[lineage.length - 1], origins: lineage.slice(0, -1) };
  const options = { target, cluster, payloadBytesMax, timeoutMs, insecure, keyOfCommand, warn, access: file?.access };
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
  const reload = async (): Promise<void> => {
    if (material === undefined) return;
    await material.reload();
    if (isRemote(listen)) endpoint?.renewTls(material.options);
    redis?.renewTls(material.options);
  };
  const check = async (): Promise<void> => {
    try {
      if (await material?.hasChanged()) await reload();
    } catch (error) {
      warn(`client endpoint: keeping the previous certificates: ${String(error)}`);
    }
    try {
      if (await file?.hasChanged()) (endpoint ?? resp).renewAccess((file as AccessFile).access);
    } catch (error) {
      warn(`client endpoint: keeping the previous access rules: ${String(error)}`);
    }
  };
  const timer = setInterval(() => void check(), FILES_CHECK_MS).unref();
  return {
    url: endpoint?.url ?? '',
    respUrl: redis?.url,
    get isBusy() {
      return redis?.isBusy === true;
    },
    reloadTls: reload,
    metrics: () => endpoint?.metrics() ?? renderMetrics(resp.samples()),
    suspend: (withinMs) => resp.suspend(withinMs),
    resume() {
      redis?.forgetShards();
      resp.resume();
    },
    async close(withinMs) {
      clearInterval(timer);
      await Promise.all([endpoint?.close(withinMs), redis?.close(withinMs)]);
    },
  };
}

/** Tracks the `client.access` file, which assigns roles to clients, and keeps the rules from its last valid version. */
class AccessFile {
  access: Authorizer;
  readonly #path: string;
  readonly #cluster: string;
  #version: string;

  private constructor(path: string, cluster: string, version: string, access: Authorizer) {
    this.#path = path;
    this.#cluster = cluster;
    this.#version = version;
    this.access = access;
  }

  static async read(path: string, cluster: string): Promise<AccessFile> {
    const version = await versionOf(path);
    return new AccessFile(path, cluster, version, new Authorizer(await readAccessFile(path), cluster));
  }

  /**
   * Reloads the access file if it has changed, and returns whether it did. If the new content is invalid, this throws
   * once, and the file is not read again until it changes again.
   */
  async hasChanged(): Promise<boolean> {
    const version = await versionOf(this.#path);
    if (version === this.#version) return false;
    this.#version = version;
    this.access = new Authorizer(await readAccessFile(this.#path), this.#cluster);
    return true;
  }
}
