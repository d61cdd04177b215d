/** The TypeScript blocks of the manual, as they are written, as modules of a project that has Synod installed. */
import { spawnSync } from 'node:child_process';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { format } from 'node:util';
import * as assert from 'uvu/assert';
import { walletSources } from '../../support/tutorial-wallets.ts';
import { makeProject, ROOT } from './project.ts';

/** The `ts` blocks of these pages are excerpts of an application, which examples.test.ts supplies. */
export const EXCERPT_PAGES = [
  'store',
  'recipes',
  'machine-access',
  'testing',
  'plain-state',
  'fast-wallets',
  'using',
  'lanes',
];
/** The names that the examples expect the surrounding application to define. */
const AROUND = `
declare const cluster: import('synod').Cluster, signal: AbortSignal, index: Map<string, string>;
declare const id: string, today: string, tenant: string, amount: number, saved: string | undefined;
declare function save(cursor: string): Promise<void>;
declare function report(options: { signal: AbortSignal }): Promise<string>;
declare function sql(text: TemplateStringsArray, ...values: (string | number)[]): Promise<void>;
declare function lead(term: { signal: AbortSignal; token: number }): Promise<void>;
declare function send(mail: { to: string }, options: { id: string; signal: AbortSignal }): Promise<void>;
declare const latency: { observe(labels: Record<string, string>, seconds: number): void };
declare const z: { string(): string; array<T>(of: T): T[]; object<T>(shape: T): import('synod').Schema<T> };
`;

/** Returns the blocks by heading. The second block of a section is named 'Heading 2'. */
function blocksOf(page: string): [string, string][] {
  const sections = readFileSync(join(ROOT, `src/docs/${page}.md`), 'utf8').split(/^## /m);
  return sections.flatMap((section) =>
    [...section.matchAll(/```ts\n(.*?)```/gs)].map(([, text], i): [string, string] => [
      section.split('\n', 1)[0] + (i === 0 ? '' : ` ${i + 1}`),
      text,
    ]),
  );
}

export class Manual {
  readonly #blocks = new Map([...EXCERPT_PAGES.flatMap(blocksOf), ['Wallet', walletSources()[0]]]);
  readonly unused = new Set(this.#blocks.keys());
  readonly #home = makeProject();
  #runs = 0;

  constructor() {
    writeFileSync(join(this.#home, 'package.json'), '{ "type": "module" }');
  }

  text(name: string): string {
    const text = this.#blocks.get(name);
    assert.ok(text, `the manual has no program '${name}'`);
    this.unused.delete(name);
    return text;
  }

  /** Writes a module whose name, without an extension, is `name`. Returns its URL. */
  save(name: string, text: string): string {
    const path = join(this.#home, `${name}.ts`);
    writeFileSync(path, text);
    return pathToFileURL(path).href;
  }

  /**
   * Runs an example and resolves with its exports. It must print what the comments after `console.log` show. `around`
   * supplies its free names, and `swaps` lists texts to replace.
   */
  async run<Exports>(name: string, around: object = {}, swaps: Record<string, string> = {}): Promise<Exports> {
    let text = this.text(name);
    for (const [from, to] of Object.entries(swaps)) {
      assert.ok(text.includes(from), `${name}: ${from}`);
      text = text.replace(from, to);
    }
    const printed: string[] = [];
    const scope = { ...around, console: { log: (...values: unknown[]) => printed.push(format(...values)) } };
    this.#runs += 1;
    const run = `example${this.#runs}`;
    Reflect.set(globalThis, run, scope);
    const url = this.save(run, `const { ${Object.keys(scope)} } = ${run};\n${text}`);
    const exports = await import(url).finally(() => Reflect.deleteProperty(globalThis, run));
    const expected = [...text.matchAll(/console\.log\(.*\/\/ (.*)/g)].map(([, line]) => line);
    assert.equal(printed, expected, name);
    return exports;
  }

  checkTypes(): void {
    const files = [...this.#blocks].map(([name, text]) => [/^\/\/ (\S+\.ts)/.exec(text)?.[1] ?? `${name}.ts`, text]);
    const typeRoots = [join(ROOT, 'node_modules/@types')];
    const compilerOptions = {
      strict: true,
      noEmit: true,
      allowImportingTsExtensions: true,
      skipLibCheck: true,
      module: 'nodenext',
      lib: ['esnext'],
      types: ['node'],
      typeRoots,
    };
    files.push(
      ['around.d.ts', AROUND],
      ['tsconfig.json', JSON.stringify({ compilerOptions, files: files.map(([file]) => file).concat('around.d.ts') })],
    );
    for (const [file, text] of files) writeFileSync(join(this.#home, file), text);
    const { status, stdout } = spawnSync(join(ROOT, 'node_modules/.bin/tsc'), { cwd: this.#home, encoding: 'utf8' });
    assert.is(status, 0, stdout);
  }

  close(): void {
    rmSync(this.#home, { recursive: true, force: true });
  }
}
