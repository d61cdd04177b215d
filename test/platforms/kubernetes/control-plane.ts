/** Runs etcd, the API server and the controller manager of Kubernetes. All of them listen only on 127.0.0.1. */
import type { ChildProcess } from 'node:child_process';
import { generateKeyPairSync, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { freePorts } from '../../support/node-process.ts';
import { isRunning, killProgram, startProgram } from './programs.ts';
import { waitFor } from './wait.ts';

const CONTROLLERS = ['statefulset-controller', 'persistentvolumeclaim-protection-controller'];
const NOT_FOUND = 404;
const CONFLICT = 409;

export class ControlPlane {
  readonly kubeconfig: string;
  readonly #programs: string;
  readonly #home: string;
  readonly #authority: string;
  readonly #token = randomBytes(16).toString('hex');
  readonly #children: ChildProcess[] = [];
  #url = '';

  constructor(programs: string, home: string) {
    this.#programs = programs;
    this.#home = home;
    this.#authority = join(home, 'apiserver.crt');
    this.kubeconfig = join(home, 'kubeconfig');
  }

  async start(): Promise<void> {
    const [apiPort, ...etcdPorts] = await freePorts(3);
    const [clients, peers] = etcdPorts.map((port) => `http://127.0.0.1:${port}`);
    this.#url = `https://127.0.0.1:${apiPort}`;
    const { tokens, signingKey } = this.#writeCredentials();
    this.#run('etcd', {
      'data-dir': join(this.#home, 'etcd'),
      'listen-client-urls': clients,
      'advertise-client-urls': clients,
      'listen-peer-urls': peers,
      'initial-advertise-peer-urls': peers,
      'initial-cluster': `default=${peers}`,
    });
    this.#run('kube-apiserver', {
      'etcd-servers': clients,
      'bind-address': '127.0.0.1',
      'advertise-address': '127.0.0.1',
      // The reconciler rejects a loopback address.
      'endpoint-reconciler-type': 'none',
      'secure-port': apiPort,
      'cert-dir': this.#home,
      'token-auth-file': tokens,
      'anonymous-auth': false,
      'service-account-issuer': this.#url,
      'service-account-key-file': signingKey,
      'service-account-signing-key-file': signingKey,
      // Services need addresses, but nothing routes or connects to them.
      'service-cluster-ip-range': '192.0.2.0/24',
      'disable-admission-plugins': 'ServiceAccount',
    });
    await waitFor('the API server is ready', () => {
      if (!this.#children.every(isRunning)) throw new Error('A program of the control plane has exited.');
      return this.#send('GET', '/readyz').then(
        ({ status }) => status === 200,
        () => false,
      );
    });
    this.#run('kube-controller-manager', {
      kubeconfig: this.kubeconfig,
      controllers: CONTROLLERS.join(),
      'leader-elect': false,
      'secure-port': 0,
    });
  }

  /** Calls the core API. Returns undefined if the object is gone or was replaced, which a controller may do at any time. */
  async call<T>(method: string, path: string, body?: object): Promise<T | undefined> {
    const { status, reply } = await this.#send(method, `/api/v1/${path}`, body);
    if (status === NOT_FOUND || status === CONFLICT) return undefined;
    if (status >= 300) throw new Error(`${method} ${path}: ${reply}`);
    return JSON.parse(reply) as T;
  }

  async stop(): Promise<void> {
    await Promise.all(this.#children.map(killProgram));
  }

  async #send(method: string, path: string, body?: object): Promise<{ status: number; reply: string }> {
    const type = method === 'PATCH' ? 'application/merge-patch+json' : 'application/json';
    const content = body === undefined ? '' : JSON.stringify(body);
    const headers = {
      authorization: `Bearer ${this.#token}`,
      'content-type': type,
      'content-length': Buffer.byteLength(content),
    };
    const sent = request(this.#url + path, { method, headers, ca: readFileSync(this.#authority) }).end(content);
    const [response] = (await once(sent, 'response')) as [IncomingMessage];
    return { status: response.statusCode ?? 0, reply: await text(response) };
  }

  #run(program: string, flags: Record<string, string | number | boolean>): void {
    const args = Object.entries(flags).map(([name, value]) => `--${name}=${value}`);
    this.#children.push(startProgram([join(this.#programs, program), ...args], join(this.#home, `${program}.log`)));
  }

  #writeCredentials(): { tokens: string; signingKey: string } {
    const [tokens, signingKey] = ['tokens.csv', 'signing-key.pem'].map((name) => join(this.#home, name));
    writeFileSync(tokens, `${this.#token},test,test,system:masters\n`);
    const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
    writeFileSync(signingKey, privateKey.export({ type: 'sec1', format: 'pem' }));
    const config = {
      apiVersion: 'v1',
      kind: 'Config',
      clusters: [{ name: 'test', cluster: { server: this.#url, 'certificate-authority': this.#authority } }],
      users: [{ name: 'test', user: { token: this.#token } }],
      contexts: [{ name: 'test', context: { cluster: 'test', user: 'test' } }],
      'current-context': 'test',
    };
    writeFileSync(this.kubeconfig, JSON.stringify(config));
    return { tokens, signingKey };
  }
}
