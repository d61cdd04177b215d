/** Runs the pods' start script and the header's commands of `synod manifests k8s` as processes on loopback. */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { parseAllDocuments } from 'yaml';
import type { Deployment } from '../../../src/cli/manifests/deployment.ts';
import { kubernetesFile } from '../../../src/cli/manifests/kubernetes.ts';
import { freePorts } from '../../support/node-process.ts';
import { until } from '../../support/until.ts';

const test = suite('integration/cli/kubernetes-steps');

const COMMAND_MS_MAX = 120_000;
const STATUS_MS_MAX = 10_000;

class Stalled extends Error {}

const home = mkdtempSync(join(tmpdir(), 'synod-k8s-'));
const ports = await freePorts(12);
const pods: ChildProcess[] = [];
const logs = ['', '', '', ''];
const PATH = `${home}:${process.env['PATH']}`;
const generate = (more: Partial<Deployment>): string =>
  kubernetesFile({ name: 'orders', nodes: 3, shards: 2, image: 'synod', storage: '1Gi', ...more });

/** Maps the addresses and paths inside a pod to those of the test. Clients on loopback use plain HTTP. */
function localize(text: string, ordinal: number): string {
  return text
    .replace(/orders-(\d)\.orders:7101/g, (_, peer) => `127.0.0.1:${ports[Number(peer)]}`)
    .replace('[::]:7101', `127.0.0.1:${ports[ordinal]}`)
    .replace(/(\[::\]|127\.0\.0\.1):7200/, `127.0.0.1:${ports[4 + ordinal]}`)
    .replace('[::]:7301', `127.0.0.1:${ports[8 + ordinal]}`)
    .replace(/https:(\S+)(?: --tls-\w+ \S+)*/, 'http:$1')
    .replaceAll('/tls/', 'certs/')
    .replace(/^\/data$/, `data-${ordinal}`);
}

function startPod(file: string, ordinal: number): void {
  const [set, repair] = parseAllDocuments(file)
    .slice(3)
    .map((document) => document.toJS());
  const [{ args, env }] = set.spec.template.spec.containers;
  const variables = env.map(({ name, value }: Record<string, string>) => [
    name,
    localize(value ?? repair.data.rejoin, ordinal),
  ]);
  pods[ordinal] = spawn('sh', ['-c', localize(args[0], ordinal)], {
    cwd: home,
    env: { PATH, HOSTNAME: `orders-${ordinal}`, ...Object.fromEntries(variables) },
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  pods[ordinal].stderr?.on('data', (text) => {
    logs[ordinal] += text;
  });
}

/** Returns a pod's exit code, status and log, which show why a command waits. */
async function describePod({ exitCode, signalCode }: ChildProcess, ordinal: number): Promise<string> {
  const status = await fetch(`http://127.0.0.1:${ports[4 + ordinal]}/status`, {
    signal: AbortSignal.timeout(STATUS_MS_MAX),
  })
    .then((response) => response.text())
    .catch(String);
  return `pod ${ordinal} (exit: ${exitCode ?? signalCode ?? 'none'}): ${status}\n${logs[ordinal]}`;
}

async function stopPod(ordinal: number): Promise<void> {
  const pod = pods[ordinal];
  if (pod.exitCode === null && pod.signalCode === null) await Promise.all([once(pod, 'exit'), pod.kill()]);
}

/** Waits for the pod's readiness probe. */
function ready(ordinal: number): Promise<void> {
  return until(async () => {
    assert.is(pods[ordinal].exitCode, null, `pod ${ordinal} exited`);
    return (await fetch(`http://127.0.0.1:${ports[8 + ordinal]}/readyz`).catch(() => undefined))?.status === 200;
  });
}

async function run(command: string, ordinal = 0): Promise<string> {
  const env = { PATH, SYNOD_URL: `http://127.0.0.1:${ports[4 + ordinal]}` };
  const options = { cwd: home, env, timeout: COMMAND_MS_MAX };
  try {
    return (await promisify(execFile)('sh', ['-c', `exec ${localize(command, ordinal)}`], options)).stdout;
  } catch (error) {
    const { killed, stdout, stderr } = error as { killed: boolean; stdout: string; stderr: string };
    if (!killed) throw error;
    const states = await Promise.all(pods.map(describePod));
    // The output tells a command that still waits from a process that does not exit.
    throw new Stalled([`${command} did not end, and had written: ${stdout}${stderr}`, ...states].join('\n'));
  }
}

const commandIn = (file: string, name: string): string => new RegExp(`synod ${name} .*`).exec(file)?.[0] ?? 'false';

test.after(async () => {
  await Promise.all(pods.map((_, ordinal) => stopPod(ordinal)));
  rmSync(home, { recursive: true });
});

test('the set starts, grows, replaces a volume and shrinks', async () => {
  const main = fileURLToPath(new URL('../../../src/cli/main.js', import.meta.url));
  writeFileSync(join(home, 'synod'), `#!/bin/sh\nexec "${process.execPath}" "${main}" "$@"\n`, { mode: 0o755 });
  const [first, grown] = [generate({}), generate({ join: [4] })];
  await run(commandIn(grown, 'cert'));
  for (const ordinal of [0, 1, 2]) startPod(first, ordinal);
  await Promise.all([0, 1, 2].map(ready));
  // A node's view of its peers lags behind their own readiness.
  await until(async () => (await run(commandIn(first, 'status'))).startsWith('Serving'));
  await run('synod put key value');

  startPod(grown, 3);
  await stopPod(2);
  startPod(grown, 2);
  await ready(2);
  // The command is rejected until the new node listens, and may be repeated.
  const unlessStalled = (error: unknown) => (error instanceof Stalled ? Promise.reject(error) : false);
  await until(() => run(commandIn(first, 'member add')).then(Boolean, unlessStalled));
  await ready(3);

  await stopPod(1);
  rmSync(join(home, 'data-1'), { recursive: true });
  startPod(generate({ join: [4], rejoin: 2 }), 1);
  await ready(1);
  await stopPod(1);
  startPod(grown, 1);
  await ready(1);
  assert.match(await run('synod get key', 1), 'value');

  await run('synod member remove 4');
  await stopPod(3);
  await stopPod(2);
  startPod(first, 2);
  await ready(2);
  assert.match(await run('synod get key', 2), 'value');
});

test.run();
