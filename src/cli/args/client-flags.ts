/** The flags of the commands that talk to a running node. */
import { readFileSync } from 'node:fs';
import { HttpClient, type HttpClientOptions } from '../../client/http-client.ts';
import { readPipes } from '../../client/tls-options.ts';
import { decodeText, NOT_TEXT } from '../../config/decode-text.ts';
import { withProgress } from '../output/progress.ts';
import { anyText, FlagError, type FlagSetting, type FlagValues, integerIn } from './flags.ts';

const URL_DEFAULT = 'http://127.0.0.1:7200';
const TIMEOUT_MS_DEFAULT = 10_000;
const TIMEOUT_MS_MAX = 2 ** 31 - 2000;

export const JSON_FLAG: FlagSetting = { name: 'json', default: false, allowed: '', doc: 'print one line of JSON' };

/** The `--machine` flag of the commands that replay the log of a stopped node. */
export const MACHINE_FLAG: FlagSetting = {
  name: 'machine',
  default: undefined,
  ...anyText("'kv', or a path or URL; default: the one recorded in the directory"),
  doc: 'the state machine that the node ran',
};

export const CLIENT_FLAGS: readonly FlagSetting[] = [
  {
    name: 'url',
    default: undefined,
    ...anyText(`comma-separated; default SYNOD_URL, or ${URL_DEFAULT}`),
    doc: 'client.listen addresses of nodes; a write is sent to the next one only if it was not executed',
  },
  { name: 'timeout', default: TIMEOUT_MS_DEFAULT, ...integerIn(1, TIMEOUT_MS_MAX), doc: 'time limit in milliseconds' },
  {
    name: 'tlsCa',
    default: undefined,
    ...anyText('a path'),
    doc: "the authority that signed the nodes' certificates, for https",
  },
  { name: 'tlsCert', default: undefined, ...anyText('a path'), doc: "this client's certificate" },
  { name: 'tlsKey', default: undefined, ...anyText('a path'), doc: "this client's private key" },
  {
    name: 'tokenFile',
    default: undefined,
    ...anyText('a path; default: the token in SYNOD_TOKEN'),
    doc: 'file with an access token, for nodes that set client.access',
  },
  JSON_FLAG,
];

/** Creates the client that the flags describe. Throws FlagError for an invalid URL or token file. */
export async function clientOf(values: FlagValues, environment: NodeJS.ProcessEnv = process.env): Promise<HttpClient> {
  const watch = (answer: Promise<Uint8Array>, { host }: URL) =>
    withProgress(() => `${host} has not answered yet`, answer);
  return new HttpClient({ ...(await clientOptionsOf(values, environment)), watch });
}

export async function clientOptionsOf(
  values: FlagValues,
  environment: NodeJS.ProcessEnv = process.env,
): Promise<HttpClientOptions> {
  const given = values['url'] ?? (environment['SYNOD_URL'] || URL_DEFAULT);
  const urls = String(given)
    .split(',')
    .map((text) => parseUrl(text.trim()));
  return { urls, timeoutMs: values['timeout'] as number, ...(await credentialsOf(values, environment)) };
}

type Credentials = Pick<HttpClientOptions, 'tls' | 'token'>;

/** A command may create several clients, but a pipe such as `<(command)` can be read only once. */
const credentialsByFlags = new WeakMap<FlagValues, Credentials>();

async function credentialsOf(values: FlagValues, environment: NodeJS.ProcessEnv): Promise<Credentials> {
  const path = (name: string): string | undefined => values[name] as string | undefined;
  const credentials = credentialsByFlags.get(values) ?? {
    tls: readPipes({ ca: path('tlsCa'), cert: path('tlsCert'), key: path('tlsKey') }),
    token: await tokenOf(path('tokenFile'), environment),
  };
  credentialsByFlags.set(values, credentials);
  return credentials;
}

/**
 * Reads the access token from the token file, or else from SYNOD_TOKEN. No flag takes the token itself, because other
 * users of the host can read command lines.
 */
async function tokenOf(path: string | undefined, environment: NodeJS.ProcessEnv): Promise<string | undefined> {
  const token = path === undefined ? (environment['SYNOD_TOKEN'] ?? '') : await readToken(path);
  if (/^[\x21-\x7e]*$/.test(token.trim())) return token.trim() || undefined;
  throw new FlagError('--token-file', 'holds no token: expected the single line that synod token saved');
}

async function readToken(path: string): Promise<string> {
  let bytes: Uint8Array;
  try {
    bytes = readFileSync(path);
  } catch (error) {
    throw new FlagError('--token-file', `${path} cannot be read (${(error as NodeJS.ErrnoException).code})`);
  }
  const text = await decodeText(bytes);
  if (text === undefined) throw new FlagError('--token-file', `${path} ${NOT_TEXT}`);
  return text;
}

function parseUrl(text: string): URL {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url?.protocol === 'http:' || url?.protocol === 'https:') return url;
  throw new FlagError('--url', `expected http://host:port or https://host:port, got '${text.slice(0, 100)}'`);
}
