/** Tests that `synod node` answers probes and shows its progress while reading its log blocks the node's thread. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv, openCluster, openNode } from '../../../src/index.ts';
import { freePorts } from '../../support/node-process.ts';

const MAIN = fileURLToPath(new URL('../../../src/cli/main.js', import.meta.url));
const WAIT_MS = 60_000;

/** A disk whose large reads wait until the file `gate` exists, once the first progress has been reported. */
const slowDisk = (gate: string): string => `
  const fs = require('node:fs'), { MessagePort } = require('node:worker_threads');
  const { readSync } = fs, { postMessage } = MessagePort.prototype, cell = new Int32Array(new SharedArrayBuffer(4));
  let hasProgress = false;
  MessagePort.prototype.postMessage = function (message, ...rest) {
    hasProgress ||= message?.kind === 'progress';
    return postMessage.call(this, message, ...rest);
  };
  fs.readSync = (...args) => {
    while (hasProgress && !fs.existsSync(${JSON.stringify(gate)})) Atomics.wait(cell, 0, 0, 20);
    return readSync(...args);
  };
  require('node:module').syncBuiltinESMExports();`;

async function until(what: string, holds: () => Promise<boolean> | boolean): Promise<void> {
  for (const end = Date.now() + WAIT_MS; !(await holds()); await delay(20)) assert.ok(Date.now() < end, what);
}

const test = suite('integration/host/slow-start');

test('a starting node is alive but not ready, and shows what it reads', async () => {
  const root = mkdtempSync(join(tmpdir(), 'synod-slow-start-'));
  const [directory, gate, preload] = ['data', 'gate', 'slow-disk.cjs'].map((name) => join(root, name));
  const [port, monitorPort] = await freePorts(2);
  const members = `1@127.0.0.1:${port}`;
  for (const value of ['first', 'second']) {
    const node = await openNode({ id: 1, members, directory, shards: 1, bootstrap: true });
    await kv(node).put('key', value);
    await node.close();
  }
  writeFileSync(preload, slowDisk(gate));
  const flags = ['--id', 1, '--members', members, '--directory', directory, '--shards', 1];
  const args = ['--require', preload, MAIN, 'node', ...flags, '--monitor-listen', monitorPort].map(String);
  const child = spawn(process.execPath, args, { stdio: ['ignore', 'ignore', 'pipe'] });
  const closed = once(child, 'close');
  let log = '';
  child.stderr.on('data', (text) => {
    log += text;
  });
  const ask = (path: string): Promise<string> =>
    fetch(`http://127.0.0.1:${monitorPort}${path}`).then(
      async (response) => `${response.status} ${await response.text()}`,
      () => 'no answer',
    );
  try {
    await until('the progress is logged', () => log.includes('starting: reading the log'));
    await until('/readyz shows it', async () => /^503 .*"starting":"reading the log/.test(await ask('/readyz')));
    assert.match(await ask('/healthz'), /^200 /);
    writeFileSync(gate, '');
    await until('the monitor takes over', async () => (await ask('/readyz')).startsWith('200 '));
  } finally {
    child.kill('SIGKILL');
    await closed;
    rmSync(root, { recursive: true });
  }
});

test('a cluster whose logs are read shows that it waits for leaders', async () => {
  const root = mkdtempSync(join(tmpdir(), 'synod-slow-start-'));
  const [gate, machine] = ['gate', 'machine.mjs'].map((name) => join(root, name));
  // No leader serves before the switch to version 1, which waits for the gate.
  writeFileSync(
    machine,
    `import { existsSync } from 'node:fs';
    const cell = new Int32Array(new SharedArrayBuffer(4));
    const migrate = () => { while (!existsSync(${JSON.stringify(gate)})) Atomics.wait(cell, 0, 0, 20); };
    export const version = 1;
    export const createMachine = () => ({ migrate, apply() {}, query() {}, snapshot: () => [], restore() {} });`,
  );
  const [port] = await freePorts(1);
  const opening = openCluster({
    machine,
    durability: 'memory',
    replicas: 1,
    shards: 1,
    monitorListen: `127.0.0.1:${port}`,
  });
  const ask = () => fetch(`http://127.0.0.1:${port}/readyz`).then((response) => response.text(), String);
  try {
    await until('/readyz shows it', async () => (await ask()).includes('"starting":"waiting for leaders"'));
  } finally {
    writeFileSync(gate, '');
    await (await opening).close();
    rmSync(root, { recursive: true });
  }
});

test.run();
