/** Three durable `synod node` processes over TCP, each with a client endpoint. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import type { NodeStatus } from '../../src/index.ts';
import { freePorts } from '../../test/support/node-process.ts';

const OWN_DIST = new URL('../../', import.meta.url);
const NODES = [0, 1, 2];
const READY_MS_MAX = 120_000;
const POLL_MS = 20;

export class CommandNodes implements AsyncDisposable {
  readonly urls: string[];
  /** The arguments of each node's process. */
  readonly #flags: string[][];
  readonly #environment: NodeJS.ProcessEnv;
  readonly #processes: (ChildProcess | undefined)[] = [];

  private constructor(directory: string, ports: number[], flags: string[], environment: NodeJS.ProcessEnv, dist: URL) {
    const members = NODES.map((index) => `${index + 1}@127.0.0.1:${ports[index]}`).join();
    this.urls = NODES.map((index) => `http://127.0.0.1:${ports[3 + index]}`);
    this.#environment = { ...process.env, ...environment };
    this.#flags = NODES.map((index) => [
      ...[fileURLToPath(new URL('src/cli/main.js', dist)), 'node'],
      ...['--id', `${index + 1}`, '--members', members, '--directory', join(directory, `node-${index + 1}`)],
      ...['--client-listen', `${ports[3 + index]}`, '--transport', 'tcp', '--workers', '1', '--bootstrap', ...flags],
    ]);
  }

  /** `dist` is the folder of the build that the nodes run. */
  static async start(
    directory: string,
    shards: number,
    environment: NodeJS.ProcessEnv = {},
    dist = OWN_DIST,
  ): Promise<CommandNodes> {
    const nodes = new CommandNodes(directory, await freePorts(6), ['--shards', `${shards}`], environment, dist);
    try {
      await Promise.all(NODES.map((index) => nodes.start(index)));
    } catch (error) {
      await nodes[Symbol.asyncDispose]();
      throw error;
    }
    return nodes;
  }

  /** Starts a node, and resolves once `/readyz` answers 200. */
  async start(index: number): Promise<void> {
    const options = { env: this.#environment, stdio: 'ignore' } as const;
    const child = spawn(process.execPath, this.#flags[index], options);
    this.#processes[index] = child;
    for (const end = performance.now() + READY_MS_MAX; child.exitCode === null && performance.now() < end;) {
      const answer = await fetch(`${this.urls[index]}/readyz`).catch(() => undefined);
      await answer?.body?.cancel();
      if (answer?.ok === true) return;
      await pause(POLL_MS);
    }
    throw new Error(`Node ${index + 1} did not become ready (exit code ${child.exitCode}).`);
  }

  async stop(index: number): Promise<void> {
    const child = this.#processes[index];
    this.#processes[index] = undefined;
    if (child === undefined || child.exitCode !== null) return;
    child.kill('SIGTERM');
    await once(child, 'exit');
  }

  pid(index: number): number {
    return this.#processes[index]?.pid ?? 0;
  }

  async status(index: number): Promise<NodeStatus> {
    return (await (await fetch(`${this.urls[index]}/status`)).json()) as NodeStatus;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(NODES.map((index) => this.stop(index)));
  }
}
