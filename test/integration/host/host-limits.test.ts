/** Synod within the limits of its host: address space, the heap, open files, and a directory that another process still holds. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Worker } from 'node:worker_threads';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv, openCluster } from '../../../src/index.ts';
import { freePorts } from '../../support/node-process.ts';

const urlOf = (entry: string): string => JSON.stringify(new URL(`../../../src/${entry}.js`, import.meta.url).href);
const test = suite('host limits');
const onLinux = process.platform === 'linux' ? test : test.skip;
let root = '';

test.before.each(() => {
  root = mkdtempSync(join(tmpdir(), 'synod-host-'));
});

test.after.each(() => rmSync(root, { recursive: true, force: true }));

function program(source: string, name = 'program.mjs'): string {
  writeFileSync(join(root, name), `import { defineMachine, kv, openCluster } from ${urlOf('index')};\n${source}`);
  return join(root, name);
}

/** Runs a shell command in which `$0` is Node.js and `$1` the program, and returns the lines of its output. */
function run(command: string, source: string): string[] {
  const child = spawnSync('sh', ['-c', command, process.execPath, program(source)], { cwd: root, encoding: 'utf8' });
  assert.is(child.status, 0, child.stderr);
  return child.stdout.trim().split('\n');
}

onLinux('the default cluster and a test cluster open within 16 GiB of address space, and more is refused', () => {
  const lines = run(
    `ulimit -v ${16 * 2 ** 20}; exec "$0" "$1"`,
    `import { openTestCluster } from ${urlOf('testing/index')};
     for (const cluster of [await openCluster({ directory: 'data' }), await openTestCluster()]) {
       console.log(await kv(cluster).increment('n', 1));
       await cluster.close();
     }
     await openCluster({ durability: 'memory', memoryLogBytes: 2 ** 35 }).catch((e) => console.log(e.code, e.message));`,
  );
  assert.equal(lines.slice(0, 2), ['1', '1']);
  assert.match(lines[2], /^ERR_SYNOD_CONFIG .*address space \(ulimit -v, which is 16384 MiB\)/);
});

// V8 aborts only if very little is left when an allocation fails, so these tests measure what was left at the worst moment.
for (const [what, logMb] of [
  ['a log', 'freeMb + 1024'],
  ['the snapshots of a log', 'freeMb - 400'],
])
  onLinux(`the refusal of ${what} in memory does not exhaust the address space first`, () => {
    const [refusal, peakKb] = run(
      `ulimit -v ${16 * 2 ** 20}; exec "$0" "$1"`,
      `import { readFileSync } from 'node:fs';
       import { freeAddressSpace } from ${urlOf('platform/address-space')};
       const open = (memoryLogBytes) => openCluster({ durability: 'memory', replicas: 1, shards: 1, memoryLogBytes });
       const freeMb = 16 * Math.floor(freeAddressSpace() / 2 ** 24);
       await open((${logMb}) * 2 ** 20).catch((e) => console.log(e.code, e.message));
       console.log(/^VmPeak:\\s+(\\d+)/m.exec(readFileSync('/proc/self/status', 'latin1'))[1]);`,
    );
    assert.match(refusal, /^ERR_SYNOD_CONFIG Synod cannot reserve memory/);
    const leftMb = 16 * 1024 - Number(peakKb) / 1024;
    assert.ok(leftMb > 64, `only ${leftMb} MiB were left`);
  });

onLinux('threads that do not fit in the address space are refused, and the state is limited by what is left', () => {
  const lines = run(
    `ulimit -v ${4 * 2 ** 20}; exec "$0" "$1"`,
    `await openCluster({ directory: 'many', shards: 8, workers: 8 }).catch((e) => console.log(e.code));
     const cluster = await openCluster({ directory: 'data', replicas: 1, memoryBytesMax: 2 ** 36 });
     console.log(cluster.status().memory.limitBytes < 2 ** 31);
     await cluster.close();`,
  );
  assert.equal(lines, ['ERR_SYNOD_CONFIG', 'true']);
});

onLinux(
  'address space that is taken after the start leads to refusals, and the cluster goes on once it is free',
  () => {
    const lines = run(
      `ulimit -v ${4 * 2 ** 20}; exec timeout 120 "$0" --expose-gc "$1"`,
      `import { setTimeout } from 'node:timers/promises';
     import { freeAddressSpace } from ${urlOf('platform/address-space')};
     const cluster = await openCluster({ directory: 'data', replicas: 1, shards: 1, memoryBytesMax: 2 ** 36 });
     const outcome = (call) => call.then(() => 'ok', (error) => error.code);
     await kv(cluster).put('a', 'b');
     globalThis.ballast = [];
     while (freeAddressSpace() > 140 * 2 ** 20) ballast.push(new ArrayBuffer(2 ** 24));
     while (!cluster.status().memory.isFull) await setTimeout(10);
     console.log(await outcome(kv(cluster).put('c', 'd')), await outcome(kv(cluster).delete('a')));
     try { cluster.lane('a'); } catch (error) { console.log(error.code); }
     ballast.length = 0;
     gc();
     while (cluster.status().memory.isFull) await setTimeout(10);
     console.log(await outcome(kv(cluster).put('c', 'd')));
     await cluster.close();`,
    );
    assert.equal(lines, ['ERR_SYNOD_STATE_FULL ok', 'ERR_SYNOD_CONFIG', 'ok']);
  },
);

onLinux('snapshots and closing need no more address space than lanes leave', () => {
  const lines = run(
    `ulimit -v ${4 * 2 ** 20}; exec timeout 120 "$0" "$1"`,
    `import { readdirSync } from 'node:fs';
     import { setTimeout } from 'node:timers/promises';
     import { freeAddressSpace } from ${urlOf('platform/address-space')};
     const cluster = await openCluster({ directory: 'data', replicas: 1, shards: 1, laneBytes: 2 ** 26 });
     await kv(cluster).put('a', 'b');
     try { for (;;) cluster.lane('a'); } catch (error) { console.log(error.code); }
     globalThis.ballast = new ArrayBuffer(Math.max(0, freeAddressSpace() - 192 * 2 ** 20));
     cluster.snapshot(0);
     while (!readdirSync('data', { recursive: true }).some((name) => name.endsWith('.snapshot'))) await setTimeout(10);
     const [Real, sizes] = [ArrayBuffer, []];
     globalThis.ArrayBuffer = new Proxy(Real, { construct: (_, [size]) => (sizes.push(size), new Real(size)) });
     await cluster.close();
     console.log(sizes.some((size) => size >= 2 ** 26));`,
  );
  assert.equal(lines, ['ERR_SYNOD_CONFIG', 'false']);
});

onLinux('a dead thread is replaced only once there is address space for it', () => {
  writeFileSync(join(root, 'task.mjs'), 'export default (dies) => (dies ? process.exit(1) : "ok");');
  const lines = run(
    `ulimit -v ${4 * 2 ** 20}; exec timeout 120 "$0" --expose-gc "$1"`,
    `import { setTimeout } from 'node:timers/promises';
     import { freeAddressSpace } from ${urlOf('platform/address-space')};
     import { makeThreadPool } from ${urlOf('platform/thread-pool')};
     const pool = makeThreadPool({ filename: ${JSON.stringify(join(root, 'task.mjs'))}, minThreads: 1, maxThreads: 1 });
     await pool.run(true).catch(() => console.log(pool.threads.length));
     globalThis.ballast = new ArrayBuffer(freeAddressSpace() - 100 * 2 ** 20);
     console.log(await pool.run(false).catch((error) => error.code));
     globalThis.ballast = undefined;
     for (; freeAddressSpace() < 2 ** 30; await setTimeout(10)) gc();
     console.log(await pool.run(false));
     await pool.close();`,
  );
  assert.equal(lines, ['0', 'ERR_SYNOD_CONFIG', 'ok']);
});

onLinux('the address space that is required for a thread is enough for it', () => {
  const lines = run(
    `ulimit -v ${4 * 2 ** 20}; exec timeout 120 "$0" "$1"`,
    `import { once } from 'node:events';
     import { Worker } from 'node:worker_threads';
     import { CODE_RANGE_MB, checkRoomForThreads } from ${urlOf('platform/address-space')};
     const fits = () => { try { checkRoomForThreads(1); return true; } catch { return false; } };
     globalThis.ballast = [];
     while (fits()) ballast.push(new ArrayBuffer(2 ** 25 + 2 ** 20));
     await once(new Worker('', { eval: true, resourceLimits: { codeRangeSizeMb: CODE_RANGE_MB } }), 'exit');
     console.log('ok');`,
  );
  assert.equal(lines, ['ok']);
});

onLinux('a plain state is refused before it fills the heap, and a command that frees it gets through', () => {
  program(
    `export default defineMachine({
       init: () => new Map(),
       mayGrow: (command) => command !== 'clear',
       query: (state) => state.size,
       apply(state, command) {
         if (command === 'clear') state.clear();
         else for (let i = 0; i < 4000; i++) state.set(state.size, Buffer.alloc(200, 97).toString());
         return state.size;
       },
     });`,
    'machine.mjs',
  );
  const lines = run(
    'exec "$0" --max-old-space-size=64 "$1"',
    `const cluster = await openCluster({ directory: 'data', replicas: 1, shards: 1, machine: './machine.mjs' });
     const add = () => cluster.propose('a', 'add').then(() => undefined, (error) => error);
     let error;
     while (!(error = await add()));
     console.log(error.code, error.message);
     console.log((await cluster.read('a', null)) > 50_000, await cluster.propose('a', 'clear'));
     while (await add()) await cluster.read('a', null);
     console.log(cluster.status().workers[0].restarts);
     await cluster.close();`,
  );
  assert.match(lines[0], /^ERR_SYNOD_STATE_FULL .*heap/);
  assert.equal(lines.slice(1), ['true 0', '0']);
});

onLinux('clients cannot take the file descriptors that the log needs', async () => {
  const members = `1@127.0.0.1:${(await freePorts(1))[0]}`;
  const options = {
    id: 1,
    members,
    directory: 'data',
    bootstrap: true,
    shards: 1,
    client: { listen: 0 },
    resp: { listen: 0 },
  };
  const source = `import { once } from 'node:events';
    import { openNode } from ${urlOf('index')};
    const node = await openNode(${JSON.stringify(options)});
    await node.ready();
    console.log(node.clientUrl, node.respUrl);
    await once(process.stdin.resume(), 'end');
    for (let i = 0; i < 20; i++) await kv(node).put('a', 'x'.repeat(500_000));
    process.exit(0);`;
  const command = ['-c', 'ulimit -n 200; exec "$0" "$1"', process.execPath, program(source)];
  const child = spawn('sh', command, { cwd: root, env: { ...process.env, NODE_NO_WARNINGS: '1' } });
  const exit = once(child, 'exit');
  const [http, redis] = `${await once(child.stdout, 'data')}`.trim().split(' ');
  /** Opens connections that stay open, until one gets another answer than `served`. Returns that answer. */
  const flood = async (url: string, request: string, served: RegExp): Promise<string> => {
    for (;;) {
      const socket = connect(Number(new URL(url).port), '127.0.0.1').on('error', () => {});
      socket.write(request);
      const answer = `${await new Promise((resolve) => socket.once('data', resolve).once('close', () => resolve('closed')))}`;
      if (!served.test(answer)) return answer;
    }
  };
  try {
    assert.match(await flood(redis, 'PING\r\n', /PONG/), 'max number of clients');
    assert.is((await fetch(`${http}/readyz`)).status, 200);
    assert.match(await flood(http, 'GET /watch HTTP/1.1\r\nhost: localhost\r\n\r\n', /200 OK/), '503');
    const upload = 'PUT /kv/a HTTP/1.1\r\nhost: localhost\r\ncontent-length: 1\r\nexpect: 100-continue\r\n\r\n';
    assert.is(await flood(http, upload, /100 Continue/), 'closed');
    child.stdin.end();
    assert.equal(await exit, [0, null]);
  } finally {
    child.kill('SIGKILL');
  }
});

test('a start waits for the process that it replaces', async () => {
  const options = { directory: join(root, 'data'), replicas: 1, shards: 1 };
  const source = `const cluster = await openCluster(${JSON.stringify(options)});
    console.log(await kv(cluster).increment('starts', 1));
    process.stdin.resume().on('end', () => cluster.close());`;
  const old = spawn(process.execPath, [program(source)], { stdio: ['pipe', 'pipe', 'inherit'] });
  await once(old.stdout, 'data');
  const logger = { debug() {}, warn() {}, error() {}, info: () => void old.stdin.end() };
  await using cluster = await openCluster({ ...options, logger });
  assert.is(await kv(cluster).increment('starts', 1), 2);
});

onLinux("a directory's lock ends with the thread that took it", async () => {
  const options = { directory: join(root, 'data'), replicas: 1, shards: 1 };
  const owner = new Worker(
    program(`import { parentPort } from 'node:worker_threads';
      parentPort.postMessage(await kv(await openCluster(${JSON.stringify(options)})).increment('starts', 1));`),
  );
  await once(owner, 'message');
  await owner.terminate();
  await using cluster = await openCluster(options);
  assert.is(await kv(cluster).increment('starts', 1), 2);
});

test.run();
