/** On real threads, a query that blocks or crashes its worker runs once, and the other replicas keep serving. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { isPersistent, type Sender } from '../../../../src/api/calls.ts';
import type { SynodError } from '../../../../src/base/errors.ts';
import { openClient } from '../../../../src/client/client.ts';
import { HttpClient } from '../../../../src/client/http-client.ts';
import { openNode } from '../../../../src/index.ts';
import { RUNS_IN_FLIGHT_MAX } from '../../../../src/machine-calls/query-runs.ts';
import { startsWithMark } from '../../../../src/wire/kv/sidecar-mark.ts';
import { MachineModules, type UntypedMachine } from '../../../support/machine-modules.ts';
import { freePorts } from '../../../support/node-process.ts';
import { until } from '../../../support/until.ts';

const test = suite('client: bad queries');
const logger = { debug() {}, info() {}, warn() {}, error() {} };
const PATIENT = { timeout: 60_000 };

/** A query that names a file notes its run there, and blocks until the file's `.end` says how it ends. */
const FIELDS = `name: 'blocking', version: 1, state: 'store', transactions: true, apply: () => 'applied',
  query(_state, file) {
    if (file === null) return 'cheap';
    fs.appendFileSync(file, 'x');
    while (!fs.existsSync(file + '.answer')) {
      if (fs.existsSync(file + '.crash')) process.exit(1);
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 5);
    }
    return 'slow';
  }`;
const PRELUDE = "import fs from 'node:fs';";

interface Handle {
  propose(key: string, command: null, options: object): Promise<unknown>;
  read(key: string, query: unknown, options?: object): Promise<unknown>;
  readAtomic(entries: [string, unknown][], options?: object): Promise<unknown[]>;
  subscribe(key: string, query: unknown): AsyncIterator<unknown>;
}

const CALLS = {
  read: (handle: Handle, file: string) => handle.read('k', file, PATIENT),
  readAtomic: async (handle: Handle, file: string) => (await handle.readAtomic([['k', file]], PATIENT))[0],
  subscribe: async (handle: Handle, file: string) => {
    const subscription = handle.subscribe('k', file);
    return (await subscription.next().finally(() => subscription.return?.())).value;
  },
};

/** The calls in between succeed only after an election, by which time a query that moves would have done so. */
async function expectOneRun(handle: Handle, file: string, call: keyof typeof CALLS, end: 'answer' | 'crash') {
  const outcome = CALLS[call](handle, file).catch(({ code, retryable }: SynodError) => `${code} ${retryable}`);
  await until(() => existsSync(file));
  assert.is(await handle.read('k', null, PATIENT), 'cheap');
  assert.is(await handle.propose('k', null, { ...PATIENT, id: file }), 'applied');
  writeFileSync(`${file}.${end}`, '');
  assert.is(await outcome, end === 'answer' ? 'slow' : 'ERR_SYNOD_MACHINE_FAILED false');
  assert.is(await handle.read('k', null, PATIENT), 'cheap');
  assert.is(readFileSync(file, 'utf8'), 'x', `${call} that ends with ${end}`);
}

test('three replicas in one process', async () => {
  using modules = new MachineModules();
  await using cluster = await modules.open(modules.define(FIELDS, PRELUDE), { replicas: 3, logger });
  await cluster.propose('k', null, { id: 'first' });
  await expectOneRun(cluster as never, join(modules.root, 'slow'), 'read', 'answer');
  await expectOneRun(cluster as never, join(modules.root, 'crash'), 'subscribe', 'crash');
});

test("a subscription's read of the local replica waits for its running query too", async () => {
  using modules = new MachineModules();
  await using cluster = await modules.open(modules.define(FIELDS, PRELUDE), { replicas: 1, logger });
  const handle = cluster as unknown as Handle & Sender;
  const { sendQuery } = handle;
  const persists: boolean[] = [];
  Object.assign(handle, { prefersLocalRead: () => true });
  handle.sendQuery = (key, query, receiver, context, options) => {
    if (options?.consistency === 'session' && !startsWithMark(query)) persists.push(isPersistent(options));
    sendQuery.call(handle, key, query, receiver, context, options);
  };
  const all = Array.from({ length: RUNS_IN_FLIGHT_MAX + 1 }, (_, i) => handle.subscribe(`k${i}`, null));
  await Promise.all(all.map((subscription) => subscription.next().finally(() => subscription.return?.())));
  assert.equal(persists, [true]);
});

test('remote clients of three nodes, pipelined and over plain HTTP', async () => {
  using modules = new MachineModules();
  const [machine, ports] = [modules.define(FIELDS, PRELUDE), await freePorts(6)];
  const members = [1, 2, 3].map((id) => ({ id, host: '127.0.0.1', port: ports[id - 1] }));
  const settings = { members, machine, logger, bootstrap: true, workers: 1, spinUs: 0, transport: 'tcp' } as const;
  const nodes = await Promise.all(
    members.map(({ id }) =>
      openNode({ ...settings, id, directory: join(modules.root, `${id}`), client: { listen: ports[id + 2] } }),
    ),
  );
  const url = ports.slice(3).map((port) => `http://127.0.0.1:${port}`);
  const { upgrade } = HttpClient.prototype;
  try {
    for (const [protocol, call, end] of [
      ['resp', 'readAtomic', 'answer'],
      ['resp', 'subscribe', 'crash'],
      ['http', 'subscribe', 'answer'],
      ['http', 'read', 'crash'],
    ] as const) {
      await Promise.all(nodes.map((node) => node.ready(60_000)));
      await Promise.all(nodes.map((node) => (node as unknown as Handle).propose('k', null, PATIENT)));
      if (protocol === 'http') HttpClient.prototype.upgrade = () => Promise.reject(new Error('no upgrade'));
      await using client = openClient<UntypedMachine>({ url });
      await expectOneRun(client as never, join(modules.root, `${protocol}-${end}`), call, end);
      assert.is(client.protocol, protocol);
    }
  } finally {
    HttpClient.prototype.upgrade = upgrade;
    await Promise.all(nodes.map((node) => node.close()));
  }
});

test.run();
