/** What a program does once: imports, commands, a client's first call, starts, backups and test clusters. */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Worker } from 'node:worker_threads';
import { openClient } from '../../../src/client/index.ts';
import { type Host, kv } from '../../../src/index.ts';
import { openTestCluster } from '../../../src/testing/index.ts';
import machine from './breadth-machine.ts';
import { check, type OwnFeature, range, type Side, type Variants } from './feature.ts';
import { documentOf, type Input, keyOf, textOf } from './inputs.ts';
import { CLI, TIMEOUT_MS } from './targets.ts';

const US_PER_TICK = 10_000;
const KEYS: Variants = { small: { count: 10_000 }, large: { count: 100_000 } };
const EMPTY_THREAD: Side = { call: () => once(new Worker('', { eval: true }), 'exit') };

const urlOf = (entry: string): string => new URL(`../../../src/${entry}.js`, import.meta.url).href;
const program = (source: string): string[] => ['--input-type=module', '-e', source];

/** Returns the CPU time of the child processes that have ended. It needs Linux. */
function childrenCpuUs(): number {
  const fields = readFileSync('/proc/self/stat', 'latin1').split(') ')[1].split(' ');
  return (Number(fields[13]) + Number(fields[14])) * US_PER_TICK;
}

/** A side that runs Node.js, which must print `lines` lines. */
const running = (args: string[], lines = 0): Side => ({
  cpuUs: childrenCpuUs,
  entries: Math.max(1, lines),
  call() {
    const output = execFileSync(process.execPath, args, { encoding: 'latin1', maxBuffer: 2 ** 30 });
    check(output.split('\n').length === lines + 1);
  },
});

const importing = (entry: string): OwnFeature => ({
  beside: 'an empty process',
  sides: async () => [running(program(`import '${urlOf(entry)}'`)), running(program(''))],
});

const opening = (use: () => Promise<unknown>): OwnFeature => ({
  beside: 'an empty thread',
  sides: async () => [{ call: use }, EMPTY_THREAD],
});

async function fill(handle: Host, input: Input): Promise<void> {
  const value = textOf(input);
  await kv(handle, { prefix: input.prefix }).putMany(range(input.count, (n) => [keyOf(n), value]));
}

/** The floor of a backup or a restart: one read and one durable write of a backup's bytes. */
const copying = (file: string, entries: number): Side => ({
  entries,
  call: () => writeFileSync(`${file}.copy`, readFileSync(file), { flush: true }),
});

export const PROCESS_FEATURES: Readonly<Record<string, OwnFeature>> = {
  import: importing('index'),
  'import-client': importing('client/index'),
  'import-testing': importing('testing/index'),
  'command-list': {
    ...KEYS,
    beside: 'a program with synod/client',
    async sides(targets, { input }) {
      const { url } = await targets.node(input.shards);
      await using client = openClient({ url, timeoutMs: TIMEOUT_MS });
      await fill(client, input);
      const source = `import { kv, openClient } from '${urlOf('client/index')}';
        const client = openClient({ url: '${url}' });
        const entries = await kv(client).list('${input.prefix}').toArray();
        process.stdout.write(entries.map(({ key, value }) => key + '\\t' + value + '\\n').join(''));
        await client.close();`;
      return [running([CLI, 'list', input.prefix, '--url', url], input.count), running(program(source), input.count)];
    },
  },
  'first-call': {
    ...{ small: { count: 2000, size: 500 }, large: { count: 200, size: 8192 } },
    beside: "the client's second call",
    async sides(targets, { input, closers }) {
      const { url } = await targets.node(input.shards, true);
      const command = { type: 'set', value: documentOf(input) };
      const entries = range(input.count, (n) => [`${input.prefix}${n}`, command] as const);
      const connect = () => openClient<typeof machine>({ url, timeoutMs: TIMEOUT_MS });
      const known = connect();
      let fresh = connect();
      closers.push(() => Promise.all([known.close(), fresh.close()]));
      const send = async (client: typeof known) => check((await client.proposeMany(entries)).every(Boolean));
      const before = async (): Promise<void> => {
        await fresh.close();
        fresh = connect();
      };
      return [
        { entries: input.count, before, call: () => send(fresh) },
        { entries: input.count, call: () => send(known) },
      ];
    },
  },
  'test-store': opening(async () => {
    const cluster = await openTestCluster();
    await kv(cluster)
      .put('key', 'value')
      .finally(() => cluster.close());
  }),
  'test-machine': opening(async () => {
    const cluster = await openTestCluster({ machine });
    await cluster.propose('key', { type: 'fill' }).finally(() => cluster.close());
  }),
  backup: {
    ...KEYS,
    beside: 'a copy of its file',
    async sides(targets, { input, closers }) {
      const cluster = await targets.open({ directory: targets.scratch() });
      closers.push(() => cluster.close());
      await fill(cluster, input);
      const file = join(targets.scratch(), 'backup');
      await cluster.backup(file);
      const before = async (): Promise<void> => {
        rmSync(`${file}.new`, { force: true });
        await fill(cluster, { ...input, count: 64 });
      };
      return [{ entries: input.count, before, call: () => cluster.backup(`${file}.new`) }, copying(file, input.count)];
    },
  },
  restart: {
    ...KEYS,
    beside: 'a copy of its backup',
    async sides(targets, { input }) {
      const [directory, file] = [targets.scratch(), join(targets.scratch(), 'backup')];
      await using first = await targets.open({ directory });
      await fill(first, input);
      await first.backup(file);
      const call = async (): Promise<void> => {
        await using cluster = await targets.open({ directory });
        check((await kv(cluster).count('')) === input.count);
      };
      return [{ entries: input.count, call }, copying(file, input.count)];
    },
  },
};
