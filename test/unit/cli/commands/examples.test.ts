/** Checks that the help of every command has an example, and that the example uses only existing flags. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kebabCase } from '../../../../src/cli/args/flags.ts';
import { listCommands } from '../../../api/commands.ts';

const test = suite('cli/commands/examples');

for (const { name, command } of await listCommands())
  if (command !== undefined)
    test(name, () => {
      const flags = command.flags.map((flag) => `--${kebabCase(flag.name)}`);
      assert.ok(command.examples.length > 0);
      for (const example of command.examples) {
        assert.ok(example.startsWith(name), example);
        for (const [flag] of example.matchAll(/(?<= )--[a-z-]+/g)) assert.ok(flags.includes(flag), example);
      }
    });

test.run();
