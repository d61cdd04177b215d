/** Nodes in this process, which a test restarts one at a time with other machines. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Node, type NodeOptions, type Opened, openNode } from '../../src/index.ts';
import { MachineModules, type UntypedMachine } from './machine-modules.ts';
import { freePorts } from './node-process.ts';

const ENTRY = new URL('../../src/index.js', import.meta.url).href;
const WAIT_MS = 120_000;

export class RedeployedNodes implements AsyncDisposable {
  readonly modules = new MachineModules();
  readonly nodes: Opened<Node, UntypedMachine>[] = [];
  /** The ports for peers, and then those for clients. */
  #ports: number[] = [];
  #files = 0;

  /** Writes a module whose default export is `expression`, and returns its path. */
  save(expression: string): string {
    const file = join(this.modules.root, `deployed-${this.#files++}.mjs`);
    writeFileSync(
      file,
      `import { combineMachines, defineMachine, structured } from '${ENTRY}';\nexport default ${expression};`,
    );
    return file;
  }

  directoryOf(index: number): string {
    return join(this.modules.root, `node-${index}`);
  }

  clientPortOf(index: number): number {
    return this.#ports[this.#ports.length / 2 + index];
  }

  async start(count: number, options: NodeOptions): Promise<void> {
    this.#ports = await freePorts(2 * count);
    await Promise.all(
      Array.from({ length: count }, (_, index) => this.restart(index, { bootstrap: true, ...options })),
    );
  }

  async restart(index: number, options: NodeOptions): Promise<void> {
    await this.nodes[index]?.close();
    this.nodes[index] = await openNode<UntypedMachine>({
      id: index + 1,
      members: this.#ports.slice(0, this.#ports.length / 2).map((port, at) => `${at + 1}@127.0.0.1:${port}`),
      directory: this.directoryOf(index),
      client: { listen: `127.0.0.1:${this.clientPortOf(index)}` },
      ...{ workers: 1, spinUs: 0, timeoutMs: WAIT_MS },
      ...options,
    });
    await this.nodes[index].ready(WAIT_MS);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.close()));
    this.modules[Symbol.dispose]();
  }
}
