/** The files and processes of one deployment in setups.ts. It uses only the command line and HTTP of a built checkout. */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { createHash, randomUUID } from 'node:crypto';
import { mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { get as getPlain, type IncomingMessage } from 'node:http';
import { get as getSecure, type RequestOptions } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { freePorts } from '../../support/node-process.ts';

/** A name of 127.0.0.1 that no release takes for loopback, so a client port on it uses TLS but stays on this host. */
const TLS_HOST = '127.1';
const WAIT_MS = 60_000;
const POLL_MS = 50;

export interface Started {
  child: ChildProcess;
  /** Standard output and standard error so far. */
  output: string;
  exit: Promise<number | null>;
}

export interface StagedNode extends Started {
  url: string;
  monitor: string;
  members: string;
}

export interface NodePlan {
  count?: number;
  /** The flags of a node, as shell text, so that they may contain pipes. */
  flags?: (id: number) => string;
  hasTls?: boolean;
  /** Returns the port under which the other members reach a node's own port. */
  via?: (port: number) => Promise<number>;
  host?: string;
}

/** Refuses IPv6 sockets as a kernel without IPv6 does, and keeps listeners on 0.0.0.0 on the loopback interface. */
const WITHOUT_IPV6 = `
#include <errno.h>
#include <netinet/in.h>
#include <sys/syscall.h>
#include <unistd.h>
int socket(int domain, int type, int protocol) {
  if (domain != AF_INET6) return syscall(SYS_socket, domain, type, protocol);
  errno = EAFNOSUPPORT;
  return -1;
}
int bind(int file, const struct sockaddr *address, socklen_t length) {
  if (address->sa_family != AF_INET) return syscall(SYS_bind, file, address, length);
  struct sockaddr_in local = *(const struct sockaddr_in *)address;
  if (local.sin_addr.s_addr == INADDR_ANY) local.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  return syscall(SYS_bind, file, &local, sizeof local);
}`;

/** Node.js 26.8 makes this call on each accepted socket, which removes the peer's chain (nodejs/node#65579). */
const WITHOUT_CHAINS = `
const { prototype } = require('node:tls').Server;
const { emit } = prototype;
prototype.emit = function (name, ...rest) {
  if (name === 'secureConnection') rest[0].getPeerX509Certificate();
  return emit.call(this, name, ...rest);
};`;

export class SetupStage implements AsyncDisposable {
  readonly checkout: string;
  readonly directory = mkdtempSync(join(tmpdir(), 'synod-setup-'));
  readonly #environment: NodeJS.ProcessEnv;
  readonly #started: Started[] = [];
  readonly #cleanups: (() => unknown)[] = [];
  #ports: number[] | undefined;

  constructor(checkout: string) {
    this.checkout = checkout;
    this.#environment = { ...process.env, NODE: process.execPath, MAIN: join(checkout, 'dist/src/cli/main.js') };
  }

  /** Replaces a file in one step, and returns its path. */
  write(name: string, text: string): string {
    const path = join(this.directory, name);
    writeFileSync(`${path}.new`, text);
    renameSync(`${path}.new`, path);
    return path;
  }

  /** Writes `access.yaml`, and the token of its only client to `app.token`. */
  grantToken(): void {
    const token = randomUUID();
    const digest = createHash('sha256').update(token).digest('hex');
    this.write('app.token', token);
    this.write('access.yaml', `app: { role: write, token: 'sha256:${digest}' }\n`);
  }

  removeIpv6(): void {
    const library = join(this.directory, 'without-ipv6.so');
    execFileSync('cc', ['-shared', '-fPIC', '-o', library, this.write('without-ipv6.c', WITHOUT_IPV6)]);
    this.#environment['LD_PRELOAD'] = library;
  }

  hideChains(): void {
    const options = `--require ${this.write('without-chains.cjs', WITHOUT_CHAINS)}`;
    Object.assign(this.#environment, { NODE_OPTIONS: options, SYNOD_THREAD_OPTIONS: options });
  }

  defer(cleanup: () => unknown): void {
    this.#cleanups.push(cleanup);
  }

  /** Starts a program with arguments in shell syntax. The program replaces the shell, so that a signal reaches it. */
  start(command: string): Started {
    const child = spawn('bash', ['-c', `exec ${command}`], { cwd: this.directory, env: this.#environment });
    const started: Started = { child, output: '', exit: new Promise((resolve) => child.once('close', resolve)) };
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (data) => (started.output += data));
    this.#started.push(started);
    return started;
  }

  startSynod(flags: string): Started {
    return this.start(`"$NODE" "$MAIN" ${flags}`);
  }

  /** Runs a `synod` command, and returns its output. Throws if it fails or hangs. */
  async synod(flags: string): Promise<string> {
    const command = this.startSynod(flags);
    await this.expect('the command ends', () => hasExited(command), WAIT_MS / 3);
    if ((await command.exit) !== 0) throw new Error(`synod ${flags.split(' ')[0]}: ${command.output.split('\n')[0]}`);
    return command.output.trim();
  }

  /** Starts nodes and waits until they are ready. A second call restarts them with their directories and ports. */
  async nodes({ count = 1, flags = () => '', hasTls = false, via, host }: NodePlan = {}): Promise<StagedNode[]> {
    const firstStart = this.#ports === undefined ? '--bootstrap' : '';
    this.#ports ??= await freePorts(3 * count);
    const [peers, clients, monitors] = [0, 1, 2].map((part) =>
      (this.#ports as number[]).slice(part * count).slice(0, count),
    );
    const reached = via === undefined ? peers : await Promise.all(peers.map(via));
    const members = reached.map((port, at) => `${at + 1}@127.0.0.1:${port}`).join();
    const nodes = peers.map((port, at) => {
      const [own, forClients] = [host ?? '127.0.0.1', host ?? (hasTls ? TLS_HOST : '127.0.0.1')];
      const listen = `--listen '${own}:${port}' --client-listen '${forClients}:${clients[at]}' --monitor-listen '${own}:${monitors[at]}'`;
      const identity = `--id ${at + 1} --members ${members} --directory data-${at + 1} ${firstStart}`;
      return Object.assign(this.startSynod(`node ${identity} ${listen} --transport tcp --spin-us 0 ${flags(at + 1)}`), {
        url: `${hasTls ? 'https' : 'http'}://127.0.0.1:${clients[at]}`,
        monitor: `http://127.0.0.1:${monitors[at]}`,
        members,
      });
    });
    for (const node of nodes)
      await this.expect('the nodes are ready', async () => {
        const exited = nodes.find(hasExited);
        if (exited !== undefined) throw new Error(`a node exited: ${exited.output.trim().split('\n').at(-1)}`);
        return (await statusOf(`${node.monitor}/readyz`)) === 200;
      });
    return nodes;
  }

  async expect(what: string, holds: () => boolean | Promise<boolean>, limitMs = WAIT_MS): Promise<void> {
    for (const deadline = performance.now() + limitMs; !(await holds()); await delay(POLL_MS))
      if (performance.now() > deadline) throw new Error(`waited ${limitMs / 1000} s in vain until ${what}`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const cleanup of this.#cleanups) await cleanup();
    for (const { child } of this.#started) child.kill('SIGKILL');
    await Promise.all(this.#started.map(({ exit }) => exit));
    rmSync(this.directory, { recursive: true, force: true });
  }
}

const hasExited = ({ child }: Started): boolean => child.exitCode !== null || child.signalCode !== null;

function request(url: string, options: RequestOptions): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    const get = url.startsWith('https') ? getSecure : getPlain;
    get(url, { ...options, agent: false }, (response) => resolve(response.on('error', () => {}))).on('error', reject);
  });
}

/** Resolves with undefined if there is no response. */
export function statusOf(url: string, options: RequestOptions = {}): Promise<number | undefined> {
  return request(url, options).then(
    (response) => response.resume().statusCode,
    () => undefined,
  );
}

/** Opens an event stream, and counts the `put` events that arrive. */
export async function follow(url: string, options: RequestOptions = {}): Promise<{ puts: number; isClosed: boolean }> {
  const response = await request(url, options);
  if (response.statusCode !== 200) throw new Error(`the stream got the status ${response.statusCode}`);
  const stream = { puts: 0, isClosed: false };
  let rest = '';
  response.on('close', () => (stream.isClosed = true));
  response.on('data', (data) => {
    const lines = `${rest}${data}`.split('\n');
    rest = lines.pop() as string;
    stream.puts += lines.filter((line) => line === 'event: put').length;
  });
  return stream;
}
