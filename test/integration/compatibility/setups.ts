/**
 * Ordinary deployments, each of which runs on any release since 0.7 and throws if it does not serve. Remove one only if
 * the changelog names it as unsafe.
 */
import { execFileSync } from 'node:child_process';
import { mkdirSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import * as assert from 'uvu/assert';
import { type Signed, signNode, validFor } from '../../../src/cli/commands/cert-authority.ts';
import { makeIssuer, signBelow } from '../../support/certificates.ts';
import { FaultProxy } from '../../support/fault-proxy.ts';
import { freePorts } from '../../support/node-process.ts';
import { loadRelease } from './release-api.ts';
import { follow, SetupStage, type StagedNode, statusOf } from './setup-stage.ts';
import { SharedUplink } from './shared-uplink.ts';

type Setup = (stage: SetupStage) => Promise<void>;
/** Returns the shell word under which a program reads a file. */
type Source = (stage: SetupStage, name: string) => string;

const VALIDITY = validFor(90);
const LATE_MS = 15_000;

/** Numbers the links and named pipes. */
let paths = 0;

const file: Source = (_stage, name) => name;
const pipe: Source = (_stage, name) => `<(cat ${name})`;
const pipedAuthority: Source = (stage, name) => (name === 'ca.pem' ? pipe : file)(stage, name);
const symlink: Source = ({ directory }, name) => {
  const link = join(`link-${++paths}`, name);
  mkdirSync(join(directory, link, '..'));
  symlinkSync(join('..', name), join(directory, link));
  return link;
};
const namedPipe: Source = (stage, name) => {
  const path = `fifo-${++paths}`;
  execFileSync('mkfifo', [join(stage.directory, path)]);
  stage.start(`cp ${name} ${path}`);
  return path;
};

/** Writes `ca.pem`, and `<name>.pem` with `<name>.key` for the nodes `1` to `3` and the client `app`. */
async function certify(
  stage: SetupStage,
  hasIntermediate: boolean,
): Promise<Record<'root' | 'issuer' | 'app', Signed>> {
  const root = await makeIssuer('root', undefined, VALIDITY);
  const issuer = hasIntermediate ? await makeIssuer('issuing', root, VALIDITY) : root;
  const sign = async (name: string, dnsName: string): Promise<Signed> => {
    const signed = await (hasIntermediate ? signBelow : signNode)(issuer, [dnsName, '127.0.0.1'], VALIDITY);
    stage.write(`${name}.pem`, signed.certificate);
    stage.write(`${name}.key`, signed.key);
    return signed;
  };
  stage.write('ca.pem', root.certificate);
  for (const id of [1, 2, 3]) await sign(`${id}`, `synod-node-${id}.synod`);
  return { root, issuer, app: await sign('app', 'app') };
}

function tlsFlags(stage: SetupStage, name: string | number, source = file): string {
  const [ca, cert, key] = ['ca.pem', `${name}.pem`, `${name}.key`].map((one) => source(stage, one));
  return `--tls-ca ${ca} --tls-cert ${cert} --tls-key ${key}`;
}

/** Writes at the first node, and reads at the last. */
async function writeAndRead(stage: SetupStage, nodes: StagedNode[], flags = (): string => ''): Promise<void> {
  await stage.synod(`put greeting hello --url ${nodes[0].url} ${flags()}`);
  const value = await stage.synod(`get greeting --url ${nodes[nodes.length - 1].url} ${flags()}`);
  assert.is(value, 'hello', `the value that was read is ${value}`);
}

function withCertificates(count: number, hasIntermediate: boolean, ofNodes: Source, ofClient: Source): Setup {
  return async (stage) => {
    await certify(stage, hasIntermediate);
    const nodes = await stage.nodes({ count, hasTls: true, flags: (id) => tlsFlags(stage, id, ofNodes) });
    await writeAndRead(stage, nodes, () => tlsFlags(stage, 'app', ofClient));
  };
}

const SOURCES: readonly [string, ofNodes: Source, ofClient: Source][] = [
  ['files', file, file],
  ['symlinks', symlink, symlink],
  ["the client's authority from a pipe", file, pipedAuthority],
];

const CERTIFICATE_SETUPS = [1, 3].flatMap((count) =>
  [false, true].flatMap((hasIntermediate) =>
    SOURCES.map(([source, ofNodes, ofClient]): [string, Setup] => [
      `${count === 1 ? 'one node' : 'three nodes'}, ${hasIntermediate ? 'an intermediate' : 'a root'}, ${source}`,
      withCertificates(count, hasIntermediate, ofNodes, ofClient),
    ]),
  ),
);

/** Returns the host on which the release's own Kubernetes file lets the monitor listen. */
async function generatedHost(stage: SetupStage): Promise<string> {
  const [, host] = /SYNOD_MONITOR_LISTEN\s+value: "?(.*):7301/.exec(await stage.synod('manifests k8s')) ?? [];
  assert.ok(host, 'the generated file has no monitor address');
  return host;
}

/** An embedded node whose program, once it gets input, writes 100 values per second and yields only every 250 ms. */
const busyProgram = (checkout: string, [peer, client]: number[], writes: number): string => `
import { kv, openNode } from '${pathToFileURL(join(checkout, 'dist/src/index.js'))}';
import { once } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
const members = '1@127.0.0.1:${peer}';
const node = await openNode({ id: 1, members, directory: 'data', bootstrap: true, spinUs: 0, client: { listen: ${client} } });
await node.ready();
console.log('ready');
await once(process.stdin, 'data');
let [sent, done] = [0, 0];
for (; ; await delay(1)) {
  for (const due = Math.min(${writes}, sent + 25); sent < due; sent++)
    kv(node).put('price:' + (sent % 100), 'x'.repeat(100)).then(() => ++done === ${writes} && console.log('written'));
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 250);
}`;

export const SETUPS: Readonly<Record<string, Setup>> = {
  ...Object.fromEntries(CERTIFICATE_SETUPS),

  "one node, a root, the client's named pipes": withCertificates(1, false, file, namedPipe),

  async 'a node and a waiting client read every secret from a pipe'(stage) {
    await certify(stage, false);
    stage.grantToken();
    const flags = () => `${tlsFlags(stage, 1, pipe)} --client-access <(cat access.yaml)`;
    const [{ url }] = await stage.nodes({ hasTls: true, flags });
    await stage.synod(`status --wait 10 --url ${url},${url} --tls-ca <(cat ca.pem) --token-file <(cat app.token)`);
  },

  async 'a node restarts with its access rules from a pipe'(stage) {
    stage.grantToken();
    const [first] = await stage.nodes();
    first.child.kill('SIGTERM');
    await first.exit;
    const nodes = await stage.nodes({ flags: () => '--client-access <(cat access.yaml)' });
    await writeAndRead(stage, nodes, () => '--token-file app.token');
  },

  async 'one node trusts only its intermediate, and its clients have tokens'(stage) {
    const { root, issuer } = await certify(stage, true);
    stage.write('ca.pem', issuer.certificate);
    stage.write('root.pem', root.certificate);
    stage.grantToken();
    const nodes = await stage.nodes({ hasTls: true, flags: () => `${tlsFlags(stage, 1)} --client-access access.yaml` });
    await writeAndRead(stage, nodes, () => '--tls-ca root.pem --token-file app.token');
  },

  async 'a stream outlasts a new authority, although Node.js hides its chain'(stage) {
    const { root, app } = await certify(stage, true);
    const second = await makeIssuer('second', undefined, VALIDITY);
    const newcomer = await signNode(second, ['newcomer'], VALIDITY);
    const pemOf = ({ certificate, key }: Signed) => ({ ca: root.certificate, cert: certificate, key });
    stage.hideChains();
    const [{ url }] = await stage.nodes({ hasTls: true, flags: () => tlsFlags(stage, 1) });
    const stream = await follow(`${url}/watch`, pemOf(app));
    stage.write('ca.pem', root.certificate + second.certificate);
    await stage.expect(
      'the node has reloaded',
      async () => (await statusOf(`${url}/routing`, pemOf(newcomer))) === 200,
    );
    await stage.synod(`put greeting hello --url ${url} ${tlsFlags(stage, 'app')}`);
    await stage.expect('the change arrives', () => stream.puts > 0 || stream.isClosed);
    assert.not(stream.isClosed, 'the stream of a valid client was closed');
  },

  async 'IPv4 only: three nodes on the generated addresses'(stage) {
    stage.removeIpv6();
    const flags = () => '--insecure --client-insecure';
    await writeAndRead(stage, await stage.nodes({ count: 3, host: await generatedHost(stage), flags }));
  },

  async 'IPv4 only: a node answers probes while it waits to be added'(stage) {
    stage.removeIpv6();
    const [[first], [peer, monitor], host] = await Promise.all([stage.nodes(), freePorts(2), generatedHost(stage)]);
    const place = `--id 2 --members ${first.members},2@127.0.0.1:${peer} --directory data-2 --join`;
    const second = stage.startSynod(`node ${place} --monitor-listen '${host}:${monitor}'`);
    await stage.expect('the node waits', () => second.output.includes('waiting to be added'));
    const isLive = async () => (await statusOf(`http://127.0.0.1:${monitor}/healthz`)) === 200;
    await stage.expect('/healthz answers', isLive, LATE_MS);
  },

  async 'slow links: three nodes, 200 ms and 1 Mbit/s apart'(stage) {
    const via = async (port: number): Promise<number> => {
      const proxy = await FaultProxy.open(port);
      stage.defer(() => proxy.close());
      proxy.set({ delayMs: 100, bytesPerSecond: 125_000 });
      return proxy.port;
    };
    await writeAndRead(stage, await stage.nodes({ count: 3, via }));
  },

  async 'slow links: a client puts 200 KB at 400 kbit/s'(stage) {
    const { kv, openClient } = await loadRelease(stage.checkout);
    using uplink = new SharedUplink(50_000);
    const url = await Promise.all((await stage.nodes({ count: 3 })).map((node) => uplink.proxy(node.url)));
    await using client = openClient({ url, timeoutMs: 30_000 });
    await kv(client).put('report', 'small');
    await kv(client).put('report', 'x'.repeat(200_000));
  },

  async 'a busy application thread serves 100 streams'(stage) {
    const [ports, writes] = [await freePorts(2), 1000];
    const program = stage.start(`"$NODE" ${stage.write('busy.mjs', busyProgram(stage.checkout, ports, writes))}`);
    await stage.expect('the node is ready', () => program.output.includes('ready'));
    const open = () => follow(`http://127.0.0.1:${ports[1]}/watch?prefix=price:`);
    const streams = await Promise.all(Array.from({ length: 100 }, open));
    program.child.stdin?.write('go');
    await stage.expect('the writes end', () => program.output.includes('written'));
    await stage.expect('every stream has every change', () => streams.every(({ puts }) => puts === writes), 10_000);
  },
};

/** Runs a setup on a built checkout. Resolves with the reason why it did not serve, or with undefined. */
export async function findFailure(name: string, checkout: string): Promise<string | undefined> {
  await using stage = new SetupStage(checkout);
  return await SETUPS[name](stage).then(
    () => undefined,
    (error: Error) => error.message,
  );
}
