/**
 * The client endpoint that a node's settings ask for. Its certificates are the node's own; they and the file that says who may do what are read again when
 * they change.
 */
import { isLoopback, type NodeConfig, readAccessFile } from '../../config/index.ts';
import { keyOfKvCommand } from '../../machine/kv/protocol/single-key.ts';
import { versionOf } from '../../transport/tls/certificates.ts';
import { loadNodeTls } from '../tls.ts';
import { Authorizer } from './auth.ts';
import type { ClientTarget } from './context.ts';
import { HttpServer } from './server.ts';

const FILES_CHECK_MS = 2000;

export interface NodeEndpoint {
  readonly url: string;
  /** Reads the certificate files again now. */
  reloadTls(): Promise<void>;
  /** What it counts, as Prometheus text. */
  metrics(): string;
  close(withinMs: number): Promise<void>;
}

/** Undefined where none is asked for. Plain on loopback; elsewhere with certificates, unless `client.insecure` goes without. */
export async function openNodeEndpoint(
  target: ClientTarget,
  config: NodeConfig,
  warn: (text: string) => void,
): Promise<NodeEndpoint | undefined> {
  const { client, payloadBytesMax, timeoutMs } = config;
  const { listen, insecure } = client;
  if (listen === undefined) return undefined;
  const material = isLoopback(listen.host) ? undefined : await loadNodeTls(config);
  const tls = material?.options;
  const keyOfCommand = config.machine === 'kv' ? keyOfKvCommand : undefined;
  const file = client.access === undefined ? undefined : await AccessFile.read(client.access, config.cluster);
  const options = { target, listen, payloadBytesMax, timeoutMs, insecure, tls, keyOfCommand, warn };
  const endpoint = await HttpServer.open({ ...options, access: file?.access });
  const reload = async (): Promise<void> => {
    await material?.reload();
    if (material !== undefined) endpoint.renewTls(material.options);
  };
  const check = async (): Promise<void> => {
    try {
      if (await material?.hasChanged()) await reload();
    } catch (error) {
      warn(`client endpoint: the certificates stay as they were: ${String(error)}`);
    }
    try {
      if (await file?.hasChanged()) endpoint.renewAccess((file as AccessFile).access);
    } catch (error) {
      warn(`client endpoint: who may do what stays as it was: ${String(error)}`);
    }
  };
  const timer = setInterval(() => void check(), FILES_CHECK_MS).unref();
  return {
    url: endpoint.url,
    reloadTls: reload,
    metrics: () => endpoint.metrics(),
    close(withinMs) {
      clearInterval(timer);
      return endpoint.close(withinMs);
    },
  };
}

/** The file of `client.access`, and what it said when it was last good. */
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

  /** True where it says something new. A file that is not good is told once, and not tried again before it changes. */
  async hasChanged(): Promise<boolean> {
    const version = await versionOf(this.#path);
    if (version === this.#version) return false;
    this.#version = version;
    this.access = new Authorizer(await readAccessFile(this.#path), this.#cluster);
    return true;
  }
}
