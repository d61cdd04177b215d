/** `synod propose` and `synod read` against nodes that run machines from `defineMachine`. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Machine, openNode } from '../../../../src/index.ts';
import { freePorts } from '../../../support/node-process.ts';
import { type CliResult, runCli } from '../../../support/run-cli.ts';

const test = suite('cli/commands/propose-values');
const ENTRY = new URL('../../../../src/index.js', import.meta.url).href;
const logger = { debug() {}, info() {}, warn() {}, error() {} };

type Synod = (...args: string[]) => Promise<CliResult>;
type Propose = (key: string, command: unknown, options: { id: string }) => Promise<unknown>;

async function withNode(source: string, use: (synod: Synod, propose: Propose) => Promise<void>): Promise<void> {
  const home = mkdtempSync(join(tmpdir(), 'synod-propose-'));
  const machine = join(home, 'machine.mjs');
  writeFileSync(machine, `import * as synod from '${ENTRY}';\nexport default ${source};`);
  const [port, listen] = await freePorts(2);
  try {
    await using node = await openNode<Machine<unknown, unknown, unknown>>({
      ...{ id: 1, members: `1@127.0.0.1:${port}`, client: { listen }, bootstrap: true },
      ...{ machine, logger, durability: 'memory', shards: 2, workers: 1, spinUs: 0 },
    });
    await node.ready();
    await use(
      (...args) => runCli([...args, '--url', `http://127.0.0.1:${listen}`]),
      (key, command, options) => node.propose(key, command, options),
    );
  } finally {
    rmSync(home, { recursive: true });
  }
}

const WALLET = `synod.defineMachine({ state: 'store',
  apply(state, amount) {
    if (amount === null) return amount.bug;
    const balance = (state.get('balance') ?? 0) + amount;
    if (balance < 0) throw synod.refusal('FUNDS', 'Not \\x1b[2Jtoday.', { short: -balance });
    state.put('balance', balance);
    return amount === 0 ? undefined : { balance };
  },
  query(state, isRefused) {
    if (isRefused) throw synod.refusal('PRIVATE', 'Private.');
    return state.get('balance');
  } })`;

for (const [name, source, key] of [
  ['a store-backed machine', WALLET, 'ann'],
  [
    'a partitioned machine',
    `synod.combineMachines({ name: 'bank', version: 1, transactions: 'partitioned', kinds: { '': ${WALLET} } })`,
    '{acme}ann',
  ],
])
  test(`the replies and refusals of ${name} are decoded, and an id applies once`, () =>
    withNode(source, async (synod, propose) => {
      await propose(key, 100, { id: 'first' });
      const repeated = await synod('propose', key, ' 1e2 ', '--id', 'first');
      assert.equal(repeated, { code: 0, stdout: '{"balance":100}\n', stderr: '' });
      assert.match((await synod('propose', key, '7', '--id', 'first')).stderr, "The id 'first'");
      assert.equal(await synod('propose', key, '0'), { code: 0, stdout: '', stderr: '' });
      const stderr = 'synod: ERR_SYNOD_REJECTED: Not \\u001b[2Jtoday. (FUNDS: {"short":400})\n';
      assert.equal(await synod('propose', key, '-500'), { code: 5, stdout: '', stderr });
      const { error } = JSON.parse((await synod('propose', key, '-500', '--json')).stderr);
      assert.equal([error.machineCode, error.machineData.value], ['FUNDS', { short: 400 }]);
      for (const [command, problem] of [
        ['{name:"fee"}', 'The command is not JSON'],
        ['918756876419824312', 'would be rounded'],
      ]) {
        const malformed = await synod('propose', key, command);
        assert.is(malformed.code, 5);
        assert.match(malformed.stderr, problem);
      }
      assert.is.not((await synod('propose', key, 'null')).code, 0);
      assert.is((await synod('read', key, 'true')).code, 5);
      const { reply } = JSON.parse((await synod('read', key, 'false', '--json')).stdout);
      assert.equal(reply, { text: '100', base64: 'MTAw', value: 100 });
    }));

test('a machine with the codec structured takes JSON, and shows what JSON cannot hold', () =>
  withNode(
    `synod.defineMachine({ codec: synod.structured, init: () => new Map(),
      apply: (state, { a }) => state.set(a, 1n), query: (_, n) => [n] })`,
    async (synod) => {
      assert.is((await synod('propose', 'k', '{"a":"b"}')).stdout, "Map(1) { 'b' => 1n }\n");
      assert.is((await synod('read', 'k', '7')).stdout, '[7]\n');
      assert.is((await synod('read', 'k', '"\\u009b2J"')).stdout, '["\\u009b2J"]\n');
    },
  ));

test('a store-backed machine with a custom codec takes and returns its encoded values', () =>
  withNode(
    `synod.defineMachine({ state: 'store',
      codec: { encode: (text) => Buffer.from(text), decode: (bytes) => Buffer.from(bytes).toString() },
      apply: (_, text, { key }) => key + text, query: () => '' })`,
    async (synod) => {
      assert.is((await synod('propose', 'a', 'b')).stdout, 'ab');
      assert.is((await synod('propose', 'a', '62', '--hex')).stdout, '6162\n');
    },
  ));

test.run();
