/**
 * The table of all supported Redis commands. This file also implements the commands that touch no keys, such as AUTH,
 * HELLO and PING.
 */
import { AccessDenied } from '../rejections.ts';
import { type Client, type Command, command, int64, MANY, word } from './command.ts';
import { checkDatabase } from './databases.ts';
import { KEY_COMMANDS } from './key-commands.ts';
import { array, bulk, integer, latin1, OK, reject } from './replies.ts';
import { SCRIPT_COMMANDS } from './scripts/commands.ts';
import { STRING_COMMANDS } from './string-commands.ts';

/** The Redis version that the server reports. Client libraries use it to decide which commands they may send. */
const REDIS_VERSION = '7.0.0';
/** The INFO command. It reports `loading:1` until the node is ready, which makes ioredis delay its commands. */
const info = (_args: Buffer[], { isLoading }: Client): string =>
  bulk(
    [
      `# Server\r\nredis_version:${REDIS_VERSION}\r\nredis_mode:standalone\r\nserver_name:synod\r\n`,
      `# Persistence\r\nloading:${Number(isLoading)}\r\n`,
      '# Replication\r\nrole:master\r\n',
    ].join('\r\n'),
  );

/**
 * The AUTH command. The password is a token from `synod token`. The token alone identifies the client, so the user name
 * is ignored.
 */
function auth(args: Buffer[], client: Client): string {
  try {
    client.authenticate(args[args.length - 1].toString());
  } catch (error) {
    if (!(error instanceof AccessDenied) || error.reason === 'handshake') throw error;
    reject('WRONGPASS invalid username-password pair or user is disabled.');
  }
  return OK;
}

function setName(name: Buffer, client: Client): string {
  if (name.length > 256 || /[^!-~]/.test(latin1(name)))
    reject('ERR Client names cannot contain spaces, newlines or special characters, or exceed 256 bytes.');
  client.name = latin1(name);
  return OK;
}

function hello([version, ...options]: Buffer[], client: Client): string {
  const protocol = version === undefined ? client.protocol : Number(int64(version));
  if (protocol !== 2 && protocol !== 3) reject('NOPROTO unsupported protocol version');
  for (let i = 0; i < options.length; i++) {
    const option = word(options[i]);
    if (option === 'auth' && i + 2 < options.length) auth([options[(i += 2)]], client);
    else if (option === 'setname' && i + 1 < options.length) setName(options[++i], client);
    else reject(`ERR Syntax error in HELLO option '${option}'`);
  }
  if (!client.isAuthenticated) reject(`NOAUTH ${client.denial.message}`);
  client.protocol = protocol;
  const fields = Object.entries({
    server: bulk('synod'),
    version: bulk(REDIS_VERSION),
    proto: integer(protocol),
    id: integer(client.id),
    mode: bulk('standalone'),
    role: bulk('master'),
    modules: array([]),
  });
  const head = protocol === 3 ? `%${fields.length}` : `*${2 * fields.length}`;
  return `${head}\r\n${fields.map(([name, value]) => bulk(name) + value).join('')}`;
}

function clientCommand([action, ...args]: Buffer[], client: Client): string {
  const form = `${word(action)} ${args.length}`;
  if (form === 'id 0') return integer(client.id);
  if (form === 'getname 0') return client.name === '' ? client.nil : bulk(client.name);
  if (form === 'setname 1') return setName(args[0], client);
  if (form === 'setinfo 2') return OK;
  return reject(`ERR unknown subcommand or wrong number of arguments for '${word(action)}'`);
}

/** Implements COMMAND. The subcommand DOCS is rejected, which makes redis-cli fall back to its built-in help. */
function describeCommands([action]: Buffer[]): string {
  if (action === undefined) return array([]);
  if (word(action) === 'count') return integer(COMMANDS.size);
  if (word(action) === 'list') return array([...COMMANDS.keys()].map(bulk));
  return reject(`ERR unknown subcommand '${word(action)}'`);
}

/**
 * Creates the table entry for MULTI, EXEC, DISCARD, WATCH or UNWATCH. `RedisConnection` implements these commands
 * itself, so the entry's handler only returns OK. The handler is called only for an UNWATCH queued inside MULTI, which
 * needs no action because EXEC clears the watched keys anyway.
 */
const control = (least: number, most: number): Command => command('read', least, most, () => OK);

function select([index]: Buffer[], client: Client): string {
  client.database = checkDatabase(int64(index));
  return OK;
}

/** The TIME command. It reports this node's clock, with the resolution of a millisecond. */
function time(): string {
  const now = Date.now();
  return array([bulk(`${Math.floor(now / 1000)}`), bulk(`${(now % 1000) * 1000}`)]);
}

const alsoInScripts = (commands: Record<string, Command>): Record<string, Command> =>
  Object.fromEntries(
    Object.entries(commands).map(([name, one]) => [name, one.notInMulti ? one : { ...one, inScript: true }]),
  );

/** True for a command that reads or writes keys, and so needs a selected database. */
export const usesKeys = (name: string): boolean =>
  name in STRING_COMMANDS || name in KEY_COMMANDS || name === 'watch' || name.startsWith('eval');

export const COMMANDS: ReadonlyMap<string, Command> = new Map(
  Object.entries({
    ...alsoInScripts({
      ...STRING_COMMANDS,
      ...KEY_COMMANDS,
      ping: command('read', 0, 1, ([message]) => (message === undefined ? '+PONG\r\n' : bulk(latin1(message)))),
      echo: command('read', 1, 1, ([message]) => bulk(latin1(message))),
      time: command('read', 0, 0, time),
    }),
    ...SCRIPT_COMMANDS,
    auth: { ...command(undefined, 1, 2, auth), notInMulti: true },
    hello: { ...command(undefined, 0, MANY, hello), notInMulti: true },
    quit: command(undefined, 0, MANY, () => OK),
    select: command('read', 1, 1, select),
    info: command('read', 0, MANY, info),
    client: command('read', 1, MANY, clientCommand),
    command: command('read', 0, MANY, describeCommands),
    function: command('read', 1, MANY, ([action]) =>
      word(action) === 'flush' ? OK : reject('ERR Synod has no functions; use EVAL'),
    ),
    multi: control(0, 0),
    exec: control(0, 0),
    discard: control(0, 0),
    watch: control(1, MANY),
    unwatch: control(0, 0),
  } satisfies Record<string, Command>),
);
