/** `synod propose | read`: sends raw bytes to the machine of a running node and prints the reply. */
import { jsonBytes, readBytes } from '../args/bytes-input.ts';
import { CLIENT_FLAGS, type CommandHelp, clientOf, printHelp } from '../args/client-flags.ts';
import { EXIT_FAILED, EXIT_OK, EXIT_RETRY, EXIT_UNKNOWN, EXIT_USAGE } from '../args/exit-codes.ts';
import { type FlagSetting, type FlagValues, parseCall } from '../args/flags.ts';
import { CONSISTENCY_FLAG } from './kv.ts';

const BYTES_FLAGS: readonly FlagSetting[] = [
  { name: 'hex', default: false, allowed: '', doc: 'take the input and print the reply in hexadecimal' },
  ...CLIENT_FLAGS,
];

const RAW_REPLY =
  'If the output is a pipe or a file, the reply is written as raw bytes.\n' +
  'A machine from defineMachine begins its reply with a status byte, 0 for success. To drop that byte, pipe to tail -c +2.';

const PROPOSE: CommandHelp = {
  usage: 'synod propose <key> [command] [flags]',
  summary: "Sends a command to the machine of the key's shard and prints the reply.",
  details: [
    'If the command is omitted or is -, it is read from the standard input.',
    RAW_REPLY,
    'Exit code 0 means that the machine replied, even if its reply is a rejection.',
    'After exit code 4 the command may have been applied. Repeat it only if applying it twice is harmless.',
  ],
  examples: ['synod propose account-7 deposit:30', 'synod propose account-7 --hex 0100ff'],
  flags: BYTES_FLAGS,
  exits: [EXIT_OK, EXIT_FAILED, EXIT_USAGE, EXIT_RETRY, EXIT_UNKNOWN],
};
const READ: CommandHelp = {
  usage: 'synod read <key> [query] [flags]',
  summary: "Sends a query to the machine of the key's shard and prints the reply.",
  details: ['If the query is omitted or is -, it is read from the standard input.', RAW_REPLY],
  examples: ['synod read account-7 balance --consistency stale'],
  flags: [CONSISTENCY_FLAG, ...BYTES_FLAGS],
  exits: [EXIT_OK, EXIT_FAILED, EXIT_USAGE, EXIT_RETRY],
};

export async function runPropose(args: readonly string[]): Promise<number> {
  const { values, words } = parseCall(PROPOSE.flags, args, ['key', 'command?']);
  if (values['help'] === true) return printHelp(PROPOSE);
  const client = clientOf(values);
  const command = await readBytes(words[1], values['hex'] === true);
  await client.findReadyNode();
  print(values, await client.post('/propose', { key: words[0], timeout: client.timeoutMs }, command));
  return EXIT_OK;
}

export async function runRead(args: readonly string[]): Promise<number> {
  const { values, words } = parseCall(READ.flags, args, ['key', 'query?']);
  if (values['help'] === true) return printHelp(READ);
  const client = clientOf(values);
  const query = await readBytes(words[1], values['hex'] === true);
  const consistency = values['consistency'] as string;
  print(values, await client.query('/read', { key: words[0], consistency, timeout: client.timeoutMs }, query));
  return EXIT_OK;
}

/**
 * True for a control character other than newline and tab. A reply that contains one is printed in hexadecimal on a
 * terminal, which would otherwise interpret it.
 */
const isControl = (byte: number): boolean => byte < 0x20 && byte !== 0x0a && byte !== 0x09;

function print(values: FlagValues, reply: Uint8Array): void {
  if (values['json'] === true) console.log(JSON.stringify({ reply: jsonBytes(reply) }));
  else if (values['hex'] === true || (process.stdout.isTTY && reply.some(isControl)))
    console.log(Buffer.from(reply).toString('hex'));
  else process.stdout.write(reply);
}
