/** Tests `synod node` processes: the startup line, exit codes, kill -9, restarts, changed settings and probes. */
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { effort } from '../../support/effort.ts';
import { freePorts } from '../../support/node-process.ts';
import { type CliResult, runCli, startCli } from '../../support/run-cli.ts';
import { until } from '../../support/until.ts';

const test = suite('integration/cli/synod-node');
const more = effort(test.skip, test);

interface Opened {
  child: ChildProcess;
  url: string;
  line: { node: number; pid: number; client: string; device: string; durable: boolean };
}

let home = '';
let open: Opened[] = [];
test.before.each(() => {
  home = mkdtempSync(join(tmpdir(), 'synod-node-'));
  open = [];
});
test.after.each(async () => {
  for (const { child } of open) if (child.exitCode === null && child.signalCode === null) await end(child, 'SIGKILL');
  rmSync(home, { recursive: true, force: true });
});

/** Starts node `id` with a free client port, and resolves with its startup line. */
async function start(id: number, ...flags: string[]): Promise<Opened> {
  const args = ['node', '--config', 'synod.yaml', '--id', `${id}`, '--directory', `node-${id}`, '--client-listen', '0'];
  const child = startCli([...args, '--json', ...flags], { directory: home });
  let text = '';
  let errors = '';
  child.stderr?.on('data', (chunk: Buffer) => {
    errors += chunk;
  });
  for await (const chunk of child.stdout as AsyncIterable<Buffer>) {
    text += chunk.toString();
    if (text.includes('\n')) break;
  }
  if (!text.includes('\n')) throw new Error(`node ${id} did not open: ${errors}`);
  const line = JSON.parse(text) as Opened['line'];
  const opened = { child, line, url: line.client };
  open.push(opened);
  return opened;
}

async function end(child: ChildProcess, signal: NodeJS.Signals): Promise<number | null> {
  const exited = once(child, 'exit');
  child.kill(signal);
  return ((await exited) as [number | null])[0];
}

const cli = (nodes: Opened[], ...args: string[]): Promise<CliResult> =>
  runCli([...args, '--url', nodes.map(({ url }) => url).join(',')]);

async function writeConfig(more = ''): Promise<void> {
  const members = (await freePorts(3)).map((port, index) => `${index + 1}@127.0.0.1:${port}`);
  writeFileSync(join(home, 'synod.yaml'), `members: ${members}\nshards: 2\n${more}`);
}

test('a node prints one startup line, and shuts down cleanly on a signal', async () => {
  await writeConfig();
  const node = await start(1, '--bootstrap');
  assert.is(node.line.node, 1);
  assert.is(node.line.pid, node.child.pid);
  assert.is(node.line.durable, node.line.device !== 'memory');
  assert.match(node.url, /^http:\/\/127\.0\.0\.1:\d+$/);
  assert.is(await end(node.child, 'SIGTERM'), 0);
  assert.is(await end((await start(1)).child, 'SIGINT'), 130);
  const { child } = await start(1);
  const log = child.stderr?.toArray();
  assert.is(await end(child, 'SIGHUP'), 130, 'its terminal was closed');
  assert.match(String(await log), 'stopping because of SIGHUP');
});

test('status --wait --ready reports the readiness that it waited for', async () => {
  let probes = 0;
  const server = createServer((request, response) => {
    if (request.url === '/readyz' && ++probes > 1) response.statusCode = 503;
    response.end('{}');
  });
  const [port] = await freePorts(1);
  await once(server.listen(port, '127.0.0.1'), 'listening');
  try {
    const { code, stdout } = await runCli(['status', '--wait', '60', '--ready', '--url', `http://127.0.0.1:${port}`]);
    assert.equal([code, stdout, probes], [0, 'ready\n', 1]);
  } finally {
    server.close();
  }
});

test('a node does not start on an empty directory without bootstrap', async () => {
  await writeConfig();
  const { code, stderr } = await runCli(['node', '--config', 'synod.yaml', '--id', '1', '--directory', 'd'], {
    directory: home,
  });
  assert.is(code, 1);
  assert.match(stderr, /ERR_SYNOD_DIRECTORY_MISMATCH: .*set --bootstrap if .* --lost-replicas rejoin/);
});

test('a node that waits to be added stops on a signal, also after a restart without --join', async () => {
  const [first, second] = (await freePorts(2)).map((port, index) => `${index + 1}@127.0.0.1:${port}`);
  writeFileSync(join(home, 'synod.yaml'), 'shards: 1\n');
  await start(1, '--bootstrap', '--members', `${first}`);
  const args = [
    'node',
    '--config',
    'synod.yaml',
    '--id',
    '2',
    '--directory',
    'node-2',
    '--members',
    `${first},${second}`,
  ];
  for (const flags of [['--join'], []]) {
    const child = startCli([...args, ...flags], { directory: home });
    try {
      let log = '';
      child.stderr?.on('data', (chunk: Buffer) => {
        log += chunk;
      });
      await until(() => log.includes('waiting to be added'));
      child.kill('SIGTERM');
      await until(() => child.exitCode !== null);
      assert.is(child.exitCode, 0);
    } finally {
      child.kill('SIGKILL');
    }
  }
});

more('a killed node loses no acknowledged write and rejoins, and its probes report its state', async () => {
  await writeConfig();
  const nodes = await Promise.all([1, 2, 3].map((id) => start(id, '--bootstrap', '--workers', '2')));
  const [first, second, third] = nodes as [Opened, Opened, Opened];
  assert.is((await cli([first], 'status', '--wait', '60', '--ready')).code, 0);
  for (const key of ['a', 'b', 'c']) assert.is((await cli(nodes, 'put', key, `value of ${key}`)).code, 0);
  assert.is(await end(first.child, 'SIGKILL'), null);
  const rest = [second, third];
  assert.is((await cli([second], 'status', '--wait', '60', '--ready')).code, 0);
  for (const key of ['a', 'b', 'c']) assert.is((await cli(rest, 'get', key)).stdout, `value of ${key}\n`);
  assert.is((await cli(rest, 'put', 'd', 'without node 1')).code, 0);
  const again = await start(1, '--workers', '1');
  assert.is((await cli([again], 'status', '--wait', '60', '--ready')).code, 0);
  assert.is((await cli([again, ...rest], 'get', 'd')).stdout, 'without node 1\n');
  const { workers } = JSON.parse((await cli([again], 'status', '--json')).stdout) as { workers: object[] };
  assert.is(workers.length, 1, 'one thread hosts both logs now');
  const metrics = (await cli([again], 'status', '--metrics')).stdout;
  assert.match(metrics, /^synod_shard_failed\{shard="1"\} 0$/m);
  assert.match(metrics, /^synod_link_connects_total\{node="2"\} [1-9]/m);
});

more('a different shard count is rejected with a remedy, but the number of workers may change', async () => {
  await writeConfig();
  assert.is(await end((await start(1, '--bootstrap', '--workers', '1')).child, 'SIGTERM'), 0);
  const args = ['node', '--config', 'synod.yaml', '--id', '1', '--directory', 'node-1', '--shards', '3'];
  const { code, stderr } = await runCli(args, { directory: home });
  assert.is(code, 1);
  assert.match(stderr, /made with 2 shards, not 3: open it with shards 2\. .*--shards 3 and --reshard/);
  assert.is(await end((await start(1, '--workers', '2')).child, 'SIGTERM'), 0);
});

test('without a majority, commands fail or report an unknown outcome, and are never silently lost', async () => {
  await writeConfig();
  const node = await start(1, '--bootstrap');
  assert.is((await cli([node], 'status', '--ready')).code, 5);
  const { code, stderr } = await cli([node], 'put', 'k', 'v', '--timeout', '300');
  assert.ok(code === 3 || code === 4, stderr);
  assert.is((await cli([node], 'get', 'k', '--timeout', '300')).code, 3);
  assert.is(await end(node.child, 'SIGTERM'), 0);
});

test.run();
