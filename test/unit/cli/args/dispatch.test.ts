/** Tests how a command is selected by its name. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type CommandTable, commandsHelp, dispatch } from '../../../../src/cli/args/dispatch.ts';
import { FlagError } from '../../../../src/cli/args/flags.ts';

const test = suite('cli/args/dispatch');

const ran: (readonly string[])[] = [];
const TABLE: CommandTable = {
  status: {
    summary: 'what a node knows',
    load: async () => async (args) => {
      ran.push(args);
      return 7;
    },
  },
};

test('a command receives the arguments after its name, and its exit code is returned', async () => {
  assert.is(await dispatch('synod', TABLE, ['status', '--json', 'x']), 7);
  assert.is(await dispatch('synod', TABLE, ['help', 'status']), 7);
  assert.equal(ran, [['--json', 'x'], ['--help']]);
});

test('an unknown command is rejected with a suggestion', async () => {
  for (const [word, hint] of [
    ['statsu', 'did you mean status?'],
    ['colour', 'the commands are status'],
    ['toString', 'the commands are status'],
    ['__proto__', 'the commands are status'],
  ] as const) {
    await dispatch('synod', TABLE, [word]).then(
      () => assert.unreachable(),
      (error: FlagError) => {
        assert.instance(error, FlagError);
        assert.is(error.message, `${word}: unknown command; ${hint}`);
      },
    );
  }
});

test('the help names every command with its summary', () => {
  assert.match(commandsHelp('synod', TABLE), /^ {2}synod status {2}what a node knows\n\nRun "synod <command> --help"/);
});

test.run();
