/**
 * Lists the fields that the commands print with `--json`, and the labels of each metric. No table declares these, so it
 * runs a built checkout: two nodes with a store-backed machine, one with partitions, a cluster in one process, and each command once.
 */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { pathToFileURL } from 'node:url';
import { freePorts } from '../support/node-process.ts';
import { until } from '../support/until.ts';
import { ROOT, reportPath, textOfReport } from './reports.ts';

export const OUTPUTS_PATH = reportPath('outputs');

/** The commands with `--json` that do not run here. `tune` takes minutes, and the others print what `member list` does. */
export const UNOBSERVED = ['tune', 'member add', 'member remove', 'member replace'];

/** What appears only at some moments, or on some hosts. The declarations of the status types cover most of it. */
const TRANSIENT = [
  /^json top \.(?:problems|events|stages|busiest)\[\]/,
  /^json log \w+ \.logs\[\]\.kinds\./,
  /slots_?behind|refused_?calls|paced_?by/i,
  /synod_(?:endpoint_refusals|calls_p\d+|replica_snapshot_age_seconds)/,
];

const MACHINE = `export default defineMachine({
  name: 'sample', version: 1, state: 'store', indexes: { all: { of: 'n' } },
  apply: (state, n) => state.put('n', n), query: (state) => state.get('n'),
});`;

/** Returns the path of each field in a JSON value, such as `.shards[].leader`. */
export function fieldsOf(value: unknown, path = ''): string[] {
  if (Array.isArray(value)) return value.flatMap((item) => fieldsOf(item, `${path}[]`));
  if (typeof value !== 'object' || value === null) return [];
  return Object.entries(value).flatMap(([name, inner]) => [`${path}.${name}`, ...fieldsOf(inner, `${path}.${name}`)]);
}

/** Returns each sample of a Prometheus text with the names of its labels, such as `synod_shard_leader {shard}`. */
export function labelsOf(metrics: string): string[] {
  return Array.from(metrics.matchAll(/^(\w+)(?:\{(.*)\})? \S+$/gm), ([, name, labels = '']) => {
    const names = Array.from(labels.matchAll(/(\w+)="(?:[^"\\]|\\.)*"/g), ([, label]) => label);
    return `${name} {${names.sort()}}`;
  });
}

class Observer {
  readonly lines = new Set<string>();
  readonly home = mkdtempSync(join(tmpdir(), 'synod-outputs-'));
  readonly #checkout: string;
  readonly #nodes: ChildProcess[] = [];

  constructor(checkout: string) {
    this.#checkout = checkout;
  }

  urlOf(entry: string): string {
    return pathToFileURL(join(this.#checkout, 'dist/src', entry, 'index.js')).href;
  }

  #launch(command: string) {
    const args = [join(this.#checkout, 'dist/src/cli/main.js'), ...command.split(' '), '--json'];
    const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith('SYNOD_'));
    return { args, options: { cwd: this.home, env: Object.fromEntries(inherited) } };
  }

  #noteJson(name: string, text: string): void {
    for (const line of text.trim().split('\n'))
      for (const field of fieldsOf(JSON.parse(line))) this.lines.add(`json ${name} ${field}`);
  }

  noteMetrics(metrics: string): void {
    for (const sample of labelsOf(metrics)) this.lines.add(`labels ${sample}`);
  }

  /** Runs `synod NAME REST --json`, which must succeed. With `isError`, it must fail. */
  async run(name: string, rest = '', isError = false): Promise<void> {
    const { args, options } = this.#launch(`${name} ${rest}`.trim());
    const text = await new Promise<string>((resolve, reject) =>
      execFile(process.execPath, args, { ...options, timeout: 120_000 }, (error, stdout, stderr) => {
        if ((error !== null) === isError) resolve(isError ? stderr : stdout);
        else reject(error ?? new Error(`synod ${name} has not failed.`));
      }),
    );
    this.#noteJson(isError ? 'error' : name, text);
  }

  async startNode(flags: string): Promise<void> {
    const { args, options } = this.#launch(`node ${flags}`);
    const node = spawn(process.execPath, args, { ...options, stdio: ['ignore', 'pipe', 'ignore'] });
    this.#nodes.push(node);
    for await (const line of createInterface(node.stdout as Readable)) return this.#noteJson('node', line);
    throw new Error(`synod node ${flags} has not started.`);
  }

  async stopNodes(): Promise<void> {
    const running = this.#nodes.splice(0).filter((node) => node.kill());
    await Promise.all(running.map((node) => once(node, 'exit')));
  }
}

async function observeNodes(observer: Observer): Promise<void> {
  const [peer1, peer2, http, resp, monitor] = (await freePorts(5)).map((port) => `127.0.0.1:${port}`);
  const common = `--bootstrap --members 1@${peer1},2@${peer2} --shards 1 --workers 1 --transport tcp --machine machine.mjs`;
  await Promise.all([
    observer.startNode(
      `${common} --id 1 --directory node-1 --client-listen ${http} --resp-listen ${resp} --monitor-listen ${monitor}`,
    ),
    observer.startNode(`${common} --id 2 --directory node-2`),
  ]);
  const url = `http://${http}`;
  const ask = (name: string, rest = ''): Promise<void> => observer.run(name, `--url ${url} ${rest}`);
  await ask('status', '--ready --wait 60');
  await ask('put', 'a 1');
  await Promise.all([ask('get', 'a'), ask('increment', 'b'), ask('propose', 'k 1')]);
  await Promise.all([ask('list'), ask('watch', '--initial --limit 1'), ask('read', 'k null'), ask('member list')]);
  await Promise.all([ask('show', 'k'), ask('top', '--keys')]);
  {
    const [{ openClient }, { lock }] = await Promise.all(
      ['client', 'client/recipes'].map((entry) => import(observer.urlOf(entry))),
    );
    await using client = openClient({ url });
    await using _held = await lock(client, 'sample', { ttlMs: 120_000 });
    await ask('locks');
  }
  await ask('delete', 'a');
  const metrics = async (address: string): Promise<string> => (await fetch(`http://${address}/metrics`)).text();
  // Only a node that has led has the figures of stages.
  await until(async () => /^synod_shard_leader\S* 1$/m.test(await metrics(http)));
  await ask('bench', '--seconds 1 --in-flight 1 --keys 1 --reads 50');
  await Promise.all([ask('snapshot take'), ask('backup', 'backup.synod')]);
  await until(async () => /^synod_shard_snapshot_taken_total\S* [1-9]/m.test(await metrics(http)));
  await Promise.all([ask('status'), ask('top', '--once')]);
  for (const address of [http, monitor]) observer.noteMetrics(await metrics(address));
  await ask('transfer', '0 2');
  await observer.stopNodes();
}

async function observePartitions(observer: Observer): Promise<void> {
  const [peer, http] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
  writeFileSync(
    join(observer.home, 'tenants.mjs'),
    `import { combineMachines, defineMachine, refusal } from '${observer.urlOf('')}';
    function apply(state, value, { send, setTimer }) {
      if (value === 'refuse') throw refusal('NO');
      if (value !== 'fail') return state.put('value', value);
      send('other', 'refuse');
      setTimer('timer', 1, 1);
    }
    const kind = defineMachine({ state: 'store', apply, onTimer() { throw refusal('NO'); }, query: () => null });
    export default combineMachines({ name: 'tenants', version: 1, transactions: 'partitioned', kinds: { '': kind } });`,
  );
  await observer.startNode(
    `--bootstrap --members 1@${peer} --shards 1 --machine tenants.mjs --id 1 --directory tenants --client-listen ${http}`,
  );
  for (const [name, rest] of [
    ['status', '--ready --wait 60'],
    ['propose', '{a}k 1'],
    ['show', '{a}'],
    ['backup', 'tenants.synod'],
    ['partition drop', 'a'],
    ['partition restore', 'a tenants.synod'],
  ])
    await observer.run(name, `--url http://${http} ${rest}`);
  await observer.run('propose', `--url http://${http} {b}k "fail"`);
  await until(async () =>
    /^synod_shard_messages_failed\S* 2$/m.test(await (await fetch(`http://${http}/metrics`)).text()),
  );
  for (const [name, rest] of [
    ['failed list', ''],
    ['failed retry', '--all --only timers'],
    ['failed remove', '--all'],
  ])
    await observer.run(name, `--url http://${http} ${rest}`.trim());
  await observer.stopNodes();
}

async function observeTools(observer: Observer): Promise<void> {
  for (const [name, rest] of [
    ['log inspect', 'node-1'],
    ['log verify', 'node-1'],
    ['log dump', 'node-1'],
    ['snapshot inspect', 'node-1'],
    ['snapshot verify', 'node-1'],
    ['accept', 'node-2 --without none'],
    ['recover', 'node-1 --force-new-cluster --machine machine.mjs'],
    ['restore', 'backup.synod restored'],
    ['export', 'tenants.synod'],
    ['config check', '--for cluster --durability memory'],
    ['config print', '--for cluster --durability memory'],
    ['cert', 'certificates --nodes 1'],
    ['token', 'sample --role read'],
    ['demo', '--seconds 1 --durability memory --shards 1 --in-flight 1'],
  ])
    await observer.run(name, rest);
  await observer.run('get', '', true);
}

async function observeCluster(observer: Observer): Promise<void> {
  const { openCluster } = await import(observer.urlOf(''));
  await using cluster = await openCluster({
    machine: join(observer.home, 'machine.mjs'),
    durability: 'memory',
    shards: 1,
  });
  await cluster.propose('k', 1);
  await cluster.index('all').count();
  observer.noteMetrics(cluster.metrics());
}

export async function observeOutputs(checkout = ROOT): Promise<string> {
  const observer = new Observer(checkout);
  try {
    writeFileSync(
      join(observer.home, 'machine.mjs'),
      `import { defineMachine } from '${observer.urlOf('')}';\n${MACHINE}`,
    );
    for (const observe of [observeNodes, observePartitions, observeTools, observeCluster]) await observe(observer);
  } finally {
    await observer.stopNodes();
    rmSync(observer.home, { recursive: true, force: true });
  }
  return textOfReport([...observer.lines].filter((line) => !TRANSIENT.some((pattern) => pattern.test(line))).sort());
}

export const storedOutputs = (): string => readFileSync(join(ROOT, OUTPUTS_PATH), 'utf8').replaceAll('\r\n', '\n');
