/**
 * `synod token`: creates a client token and prints its entry for the `client.access` file. The entry holds only the
 * token's digest.
 *
 *   synod token billing --role write --save billing.token >> access.yaml
 */
import { createHash, randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { ROLES } from '../../config/index.ts';
import { JSON_FLAG } from '../args/client-flags.ts';
import type { Command } from '../args/dispatch.ts';
import { EXIT_FAILED, EXIT_OK, EXIT_USAGE } from '../args/exit-codes.ts';
import { anyText, type Call, FlagError, oneOf } from '../args/flags.ts';

const TOKEN_BYTES = 32;
const OWNER_ONLY = 0o600;

export const TOKEN: Command = {
  words: '<name>',
  summary: "Creates an access token for a client, and prints a line for the nodes' file of roles (client.access).",
  details: ['The token itself is shown only this once. With --save, it is written to a file instead.'],
  examples: ['synod token billing --role write --save billing.token >> access.yaml'],
  flags: [
    {
      name: 'role',
      default: 'read',
      ...oneOf(ROLES),
      doc: 'read allows reads and status, write also allows commands, and operate allows everything',
    },
    {
      name: 'save',
      default: undefined,
      ...anyText('a path'),
      doc: 'save the token to this new file, readable only by its owner',
    },
    JSON_FLAG,
  ],
  exits: [EXIT_OK, EXIT_FAILED, EXIT_USAGE],
  run: runToken,
};

/**
 * Writes the token to a new file. An existing file is never overwritten, because it may hold a token that is still in
 * use.
 */
function save(path: string, token: string): void {
  try {
    writeFileSync(path, `${token}\n`, { mode: OWNER_ONLY, flag: 'wx' });
  } catch (error) {
    throw new FlagError('--save', `${path} cannot be created (${(error as NodeJS.ErrnoException).code})`);
  }
}

async function runToken({ values, words }: Call): Promise<number> {
  const name = words[0] as string;
  if (!/^[A-Za-z][\w.-]{0,99}$/.test(name))
    throw new FlagError(
      '<name>',
      'must start with a letter, followed by up to 99 letters, digits, dots, dashes or underscores',
    );
  const role = String(values['role']);
  // The prefix lets secret scanners recognize a leaked token.
  const token = `synod_${randomBytes(TOKEN_BYTES).toString('base64url')}`;
  const digest = `sha256:${createHash('sha256').update(token).digest('hex')}`;
  const path = values['save'] as string | undefined;
  if (path !== undefined) save(path, token);
  if (values['json'] === true) {
    console.log(JSON.stringify({ name, role, digest, ...(path === undefined ? { token } : { saved: path }) }));
    return EXIT_OK;
  }
  console.log(`${name}: { role: ${role}, token: '${digest}' }`);
  if (path === undefined) console.error(`The token, which is not shown again: ${token}`);
  return EXIT_OK;
}
