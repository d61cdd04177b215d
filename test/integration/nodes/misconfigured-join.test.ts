/** A misconfigured new node is refused before it can be added, or is named while the change waits for its repair. */
import { execFileSync, spawn } from 'node:child_process';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type NodeOptions, openNode } from '../../../src/index.ts';
import { codeOf } from '../../support/code-of.ts';
import { MachineModules } from '../../support/machine-modules.ts';
import { freePorts } from '../../support/node-process.ts';
import { until } from '../../support/until.ts';

const test = suite('integration/nodes/misconfigured-join');

const SILENT = { debug() {}, info() {}, warn() {}, error() {} };
const modules = new MachineModules();
const machine = modules.define(`name: 'sum', init: () => ({ sum: 0 }), apply: (state, n) => (state.sum += n)`);
const ports = await freePorts(2);
const members = ports.map((port, index) => `${index + 1}@127.0.0.1:${port}`);
const common = { machine, shards: 1, workers: 1, durability: 'fs', logger: SILENT } as const;
const directory = join(modules.root, 'new');
const joining = (more: NodeOptions = {}) => openNode({ ...common, id: 2, join: true, members, directory, ...more });

let first: Awaited<ReturnType<typeof joining>>;
test.before(async () => {
  first = await openNode({ ...common, id: 1, bootstrap: true, members: members[0], directory: modules.data });
  await first.ready();
});
test.after(async () => {
  await first.close();
  modules[Symbol.dispose]();
});

test('a node whose servers cannot open is refused before it writes anything', async () => {
  assert.is(await codeOf(joining({ client: { listen: ports[0] } })), 'ERR_SYNOD_LISTEN');
  assert.is(await codeOf(joining({ resp: { listen: ports[0] } })), 'ERR_SYNOD_LISTEN');
  const access = join(modules.root, 'access.json');
  assert.is(await codeOf(joining({ client: { listen: 0, access } })), 'ERR_SYNOD_CONFIG');
  if (process.platform !== 'win32') {
    execFileSync('mkfifo', [access]);
    using _writer = spawn('sh', ['-c', 'echo "[]" > "$0"', access]);
    assert.is(await codeOf(joining({ client: { listen: 0, access } })), 'ERR_SYNOD_CONFIG');
  }
  assert.not.ok(existsSync(directory));
});

test('a node whose host lacks its durability is refused without being added', async () => {
  assert.is(await codeOf(joining({ durability: 'direct', native: 'off' })), 'ERR_SYNOD_DURABILITY');
});

test('a change names a learner that has exited or runs another machine, and ends once it is corrected', async () => {
  const reports = (text: string): Promise<void> =>
    until(() =>
      first.changeMembers(members, { timeout: 100 }).then(
        () => assert.unreachable('the node became a voter') as never,
        ({ code, message }) => code === 'ERR_SYNOD_MEMBERS_BUSY' && message.includes(text),
      ),
    );
  const throwing = join(modules.root, 'throwing.mjs');
  writeFileSync(throwing, `export function createMachine() { throw new Error('no database'); }`);
  const failure = joining({ machine: throwing }).catch(String);
  await reports('Node 2 is not connected');
  assert.match(String(await failure), 'no database');

  const other = await joining({ machine: 'kv' });
  await reports('Node 2 is not connected (the state machines differ)').finally(() => other.close());

  await using corrected = await joining();
  await first.changeMembers(members, { timeout: 60_000 });
  await until(() => !corrected.status().isChanging);
  assert.equal(
    first.status().members.map(({ votes }) => votes),
    [true, true],
  );
});

test.run();
