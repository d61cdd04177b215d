/**
 * Every port of node 2, fed by one set of files, and a guest whose certificate comes from a partner's intermediate
 * authority. Nodes 1 and 3 have such certificates too. The bystander belongs to the node's own authority.
 */
import { mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { NodeEndpoint } from '../../src/api/net/endpoints.ts';
import { type Signed, signNode, type Validity, validFor } from '../../src/cli/commands/cert-authority.ts';
import { validateNodeOptions } from '../../src/config/index.ts';
import { digestOf } from '../../src/server/auth.ts';
import { openNodeEndpoint } from '../../src/server/open.ts';
import { serveProbes } from '../../src/transport/connection/probe.ts';
import { TlsCertificates } from '../../src/transport/tls/certificates.ts';
import type { TlsFiles } from '../../src/transport/tls/checks.ts';
import { makeIssuer, makeList, signBelow } from './certificates.ts';
import { serve } from './kv-endpoint.ts';
import { openNodes, type TestNode } from './transport-kit.ts';

export type Expiring = 'certificate' | 'intermediate' | 'root' | 'list';

export const TOKEN = 'the-token-of-the-guest';
export const BYSTANDER_RULE = 'bystander: { role: write, certificate: bystander }\n';
const GUEST_RULES = `guest: { role: write, certificate: guest }\nbearer: { role: write, token: 'sha256:${digestOf(TOKEN)}' }\n`;
/** A client port uses TLS unless its address is loopback. This short form of 127.0.0.1 is not recognized as such. */
const TLS_ADDRESS = { host: '127.1', port: 0 };

export async function makeParties(expiring: Expiring | undefined, end: number) {
  const validity = (part: Expiring): Validity => ({
    ...validFor(1),
    ...(part === expiring && { notAfter: new Date(end) }),
  });
  const own = await makeIssuer('own', undefined, validFor(1));
  const root = await makeIssuer('partner', undefined, validity('root'));
  const issuer = await makeIssuer('issuing', root, validity('intermediate'));
  return {
    ...{ own, root, issuer },
    node: await signNode(own, ['synod-node-2.synod'], validFor(1)),
    bystander: await signNode(own, ['bystander'], validFor(1)),
    guest: await signBelow(issuer, ['guest'], validity('certificate')),
    peer: await signBelow(issuer, ['synod-node-1.synod', 'synod-node-3.synod'], validity('certificate')),
    lists: {
      own: await makeList(own),
      root: await makeList(root),
      issuer: await makeList(issuer, [], validity('list')),
    },
  };
}

export class AccessStage implements AsyncDisposable {
  readonly parties: Awaited<ReturnType<typeof makeParties>>;
  /** The client ports without access rules, and those with them. */
  readonly endpoints: NodeEndpoint[] = [];
  nodes: TestNode[] = [];
  /** The port on which the node would answer probes while it waits to be added. */
  probePort = 0;
  readonly #directory = mkdtempSync(join(tmpdir(), 'synod-access-'));
  readonly #closers: (() => unknown)[] = [];
  #material: TlsCertificates | undefined;

  constructor(parties: AccessStage['parties']) {
    this.parties = parties;
  }

  path(name: string): string {
    return join(this.#directory, name);
  }

  /** Replaces a file in one step, and returns its path. */
  write(name: string, text: string): string {
    writeFileSync(this.path('next'), text);
    renameSync(this.path('next'), this.path(name));
    return this.path(name);
  }

  defer(close: () => unknown): void {
    this.#closers.unshift(close);
  }

  async open(): Promise<void> {
    const { own, root, node, peer, lists } = this.parties;
    const files = (name: string, { certificate, key }: Signed, ca: string, revoked: string): TlsFiles => ({
      ...{ certificate: this.write(`${name}.pem`, certificate), key: this.write(`${name}.key`, key) },
      ...{ ca, revoked, clusterName: 'synod' },
    });
    const ca = this.write('ca.pem', root.certificate + own.certificate);
    const revoked = this.write('revoked.pem', lists.issuer + lists.root + lists.own);
    const judge = { ...files('node', node, ca, revoked), nodeId: 2 };
    const peers = files('peer', peer, this.write('peer-ca.pem', root.certificate + own.certificate), '');
    const { target, endpoint: unused } = await serve();
    await unused.close(0);
    for (const access of [{}, { access: this.write('access.yaml', BYSTANDER_RULE + GUEST_RULES) }]) {
      const config = validateNodeOptions({
        ...{ id: 2, members: '2@127.0.0.1:7101', durability: 'memory' },
        tls: { ca, revoked, cert: judge.certificate, key: judge.key },
        client: { listen: TLS_ADDRESS, ...access },
        resp: { listen: TLS_ADDRESS },
      });
      const endpoint = (await openNodeEndpoint(target, config, () => {})) as NodeEndpoint;
      this.endpoints.push(endpoint);
      this.defer(() => endpoint.close(0));
    }
    this.#material = await TlsCertificates.load(judge);
    const self = { clusterId: 77, nodeId: 2, incarnation: 1, bootCounter: 1, shards: 1 };
    const probes = await serveProbes(this.#material, false, self, { host: '127.0.0.1', port: 0 });
    this.probePort = probes.port;
    this.defer(probes.close);
    this.nodes = await openNodes(
      [peers, judge, peers].map((tls, memberIndex) => ({ memberIndex, memberCount: 3, tls, ringBytes: 1 << 16 })),
    );
    for (const one of this.nodes) this.defer(() => one.close());
  }

  /** Saves the wait for the next regular check of the TLS files. */
  async reload(): Promise<void> {
    const reloads = [...this.endpoints, this.nodes[1].built].map((one) => one.reloadTls());
    await Promise.allSettled([...reloads, this.#material?.reload()]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const close of this.#closers) await close();
    rmSync(this.#directory, { recursive: true, force: true });
  }
}
