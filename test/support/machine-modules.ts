/** Machines for tests, written as source text so that worker threads can load them. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type ClusterOptions, type Machine, openCluster } from '../../src/index.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: source text has no types
export type UntypedMachine = Machine<any, any, any>;

const ENTRY = new URL('../../src/index.js', import.meta.url).href;

/** A scratch directory with machine modules and the data of one cluster. */
export class MachineModules implements Disposable {
  readonly root = mkdtempSync(join(tmpdir(), 'synod-machines-'));
  readonly data = join(this.root, 'data');
  #count = 0;

  /** Writes a module that passes `fields` to `defineMachine`, and returns its path. */
  define(fields: string, prelude = ''): string {
    const file = join(this.root, `machine-${this.#count++}.mjs`);
    const head = `import { defineMachine, refusal, structured } from '${ENTRY}';\n${prelude}`;
    writeFileSync(file, `${head}\nexport default defineMachine({ ${fields} });`);
    return file;
  }

  open(machine: string, options: ClusterOptions = {}) {
    const defaults = { directory: this.data, durability: 'fs', replicas: 1, shards: 1, timeoutMs: 120_000 } as const;
    return openCluster<UntypedMachine>({ ...defaults, machine, ...options });
  }

  [Symbol.dispose](): void {
    rmSync(this.root, { recursive: true, force: true });
  }
}
