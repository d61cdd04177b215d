/** Tests how a command is selected by its name, and its help. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { JSON_FLAG } from '../../../../src/cli/args/client-flags.ts';
import { type Command, type CommandTable, dispatch } from '../../../../src/cli/args/dispatch.ts';
import { FlagError } from '../../../../src/cli/args/flags.ts';

const test = suite('cli/args/dispatch');

const ran: unknown[] = [];
const STATUS: Command = {
  words: '[key]',
  summary: 'Does x.',
  details: ['Twice.'],
  examples: ['synod status --json'],
  flags: [JSON_FLAG],
  exits: [0, [7, 'seven']],
  async run({ values, words }, args) {
    ran.push([values, words, args]);
    return 7;
  },
};
const status = { summary: 'what a node knows', load: async () => STATUS };
const TABLE: CommandTable = {
  status,
  log: { summary: 'a group', load: async () => ({ status }) },
  never: { summary: 'not loaded', load: () => Promise.reject(new Error('loaded')) },
};

async function printed(...args: string[]): Promise<[number, string]> {
  const { log } = console;
  const lines: string[] = [];
  console.log = (line: string) => void lines.push(line);
  try {
    return [await dispatch(TABLE, args), lines.join('\n')];
  } finally {
    console.log = log;
  }
}

test('a command receives its flags and arguments, and its exit code is returned', async () => {
  assert.is(await dispatch(TABLE, ['status', '--json', 'help']), 7);
  assert.is(await dispatch(TABLE, ['log', 'status', '-5']), 7);
  assert.equal(ran, [
    [{ json: true }, ['help'], ['status', '--json', 'help']],
    [{ json: false }, ['-5'], ['log', 'status', '-5']],
  ]);
});

test('an unknown command is rejected with a suggestion', async () => {
  for (const [word, hint] of [
    ['statsu', '(Did you mean status?)'],
    ['toString', '(--help shows the usage)'],
    ['__proto__', '(--help shows the usage)'],
  ] as const) {
    const error = await dispatch(TABLE, [word]).catch((thrown: unknown) => thrown);
    assert.instance(error, FlagError);
    assert.is((error as Error).message, `invalid command line: unknown command '${word}' ${hint}`);
  }
});

test('an argument that begins with a dash is an error with its remedy, and never a request for help', async () => {
  for (const word of ['-h', '-100:chat']) {
    const error = await dispatch(TABLE, ['status', word]).catch((thrown: unknown) => thrown);
    assert.instance(error, FlagError);
    assert.match((error as Error).message, `unknown option '${word}' (put -- before`);
    assert.is(await dispatch(TABLE, ['status', '--', word]), 7);
    assert.equal(ran.at(-1), [{ json: false }, [word], ['status', '--', word]]);
  }
});

test('the help of an unknown command is an error', async () => {
  for (const args of [
    ['nope', '--help'],
    ['log', 'nope', '-h'],
  ])
    assert.match(await printed(...args).then(String, String), "unknown command 'nope'");
});

test('the help names every command with its summary, and is an error without a request for it', async () => {
  const [code, help] = await printed('--help');
  assert.match(help, /^ {2}status +what a node knows$/m);
  assert.equal([code, await printed(), (await printed('log'))[0]], [0, [2, help], 2]);
});

test("a command's help shows its usage, summary, flags, examples and exit codes", async () => {
  const [code, help] = await printed('status', '--help');
  assert.equal([code, await printed('help', 'status')], [0, [0, help]]);
  const parts = [
    'synod status [options] [key]',
    'Does x.\nTwice.',
    '--json',
    '  synod status --json\n',
    '  0  success\n  7  seven',
  ];
  for (const part of parts) assert.match(help, part);
});

test.run();
