/** Checks that the help of every command has an example, and that the example uses only existing flags. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { dispatch } from '../../../../src/cli/args/dispatch.ts';
import { COMMANDS } from '../../../../src/cli/command-list.ts';

const GROUPS: Readonly<Record<string, readonly string[]>> = {
  snapshot: ['inspect', 'verify', 'take'],
  log: ['inspect', 'verify', 'dump'],
  config: ['check', 'print'],
  member: ['list', 'add', 'remove', 'replace'],
};

const test = suite('cli/commands/examples');

async function helpOf(words: readonly string[]): Promise<string> {
  const { log } = console;
  const lines: string[] = [];
  console.log = (line: string) => void lines.push(line);
  try {
    assert.is(await dispatch('synod', COMMANDS, [...words, '--help']), 0);
  } finally {
    console.log = log;
  }
  return lines.join('\n');
}

for (const name of Object.keys(COMMANDS)) {
  for (const words of (GROUPS[name] ?? ['']).map((inner) => (inner === '' ? [name] : [name, inner]))) {
    const command = `synod ${words.join(' ')}`;
    test(command, async () => {
      const help = await helpOf(words);
      const [shown = '', ...others] = help.split(/^Examples?:\n/m).toReversed();
      const examples = shown.slice(0, shown.indexOf('\n\n')).split('\n');
      assert.ok(others.length === 1 && examples.length > 0, help);
      const rest = help.replace(examples.join('\n'), '');
      for (const example of examples) {
        assert.ok(example.startsWith(`  ${command}`), example);
        for (const [flag] of example.matchAll(/(?<= )--[a-z-]+/g)) assert.match(rest, new RegExp(`${flag}\\b`));
      }
    });
  }
}

test.run();
