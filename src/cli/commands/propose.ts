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
  '- If you pipe or redirect the output, the reply is written as raw bytes.\n' +
  '- A machine from defineMachine puts a status byte before its reply. Pipe to tail -c +2 to drop that byte.\n' +
  '- The status byte is 0 for success, or 16 if the machine returned undefined. Other values mean a refusal or error.';

const PROPOSE: CommandHelp = {
  usage: 'synod propose <key> [command] [flags]',
  summary: "Sends a command to a routing key of your machine, and prints the machine's reply.",
  details: [
    '- If you omit the command or pass -, it is read from the standard input.',
    RAW_REPLY,
    '- Exit code 0 means only that the machine replied. The reply may say that the machine refused the command.',
    '- Exit code 4 means that the command may have been applied. Repeat it only if applying it twice is harmless.',
  ],
  examples: [`synod propose account-7 '{"type":"deposit","amount":30}'`, 'synod propose account-7 --hex 0100ff'],
  flags: BYTES_FLAGS,
  exits: [EXIT_OK, EXIT_FAILED, EXIT_USAGE, EXIT_RETRY, EXIT_UNKNOWN],
};
const READ: CommandHelp = {
  usage: 'synod read <key> [query] [flags]',
  summary: "Sends a query to a routing key of your machine, and prints the machine's reply.",
  details: ['- If you omit the query or pass -, it is read from the standard input.', RAW_REPLY],
  examples: ['synod read account-7 null --consistency stale'],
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
