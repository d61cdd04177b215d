/** No command passes on the characters with which users' text could control a terminal or turn the writing direction. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv, openNode } from '../../../../src/index.ts';
import { MachineModules } from '../../../support/machine-modules.ts';
import { freePorts } from '../../../support/node-process.ts';
import { runCli } from '../../../support/run-cli.ts';

const TEXT = 'ann\u202e\u2066\u2028\x9b\x1b[2J\nsynod: ok';

const test = suite('cli/commands/terminal-text');

test("users' text is escaped by every command, also with --json", async () => {
  using modules = new MachineModules();
  const machine = modules.define(`state: 'store', apply: (_, text) => text, query: (_, text) => [text]`);
  const [port, listen] = await freePorts(2);
  await using node = await openNode({
    ...{ id: 1, members: `1@127.0.0.1:${port}`, client: { listen }, bootstrap: true },
    ...{ machine, durability: 'memory', shards: 1, workers: 1, spinUs: 0 },
  });
  await node.ready();
  await kv(node).put(TEXT, TEXT);
  const quoted = JSON.stringify(TEXT);
  for (const args of [
    ['list'],
    ['watch', '--initial', '--limit', '1'],
    ['get', `${TEXT}x`],
    ['delete', `${TEXT}x`],
    ['propose', 'k', quoted],
    ['read', 'k', quoted],
  ])
    for (const more of [[], ['--json']]) {
      const { stdout, stderr } = await runCli([...args, ...more, '--url', `http://127.0.0.1:${listen}`]);
      const output = stdout + stderr;
      assert.match(output, 'ann\\u202e\\u2066\\u2028\\u009b\\u001b[2J\\nsynod: ok', `${args[0]} ${more}: ${output}`);
      assert.match(output, /^[\t\n -~]+$/, `${args[0]} ${more}`);
    }
});

test.run();
