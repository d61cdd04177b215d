/** The flags of commands that talk to a node, their defaults from the environment, and the layout of help. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { CLIENT_FLAGS, clientOf, clientOptionsOf } from '../../../../src/cli/args/client-flags.ts';
import { FlagError } from '../../../../src/cli/args/flags.ts';
import { parseFlags } from '../../../support/parse-flags.ts';

const test = suite('cli/args/client-flags');

test('--timeout sets the deadline and defaults to 10 seconds', async () => {
  assert.is((await clientOf(parseFlags(CLIENT_FLAGS, []), {})).timeoutMs, 10_000);
  assert.is((await clientOf(parseFlags(CLIENT_FLAGS, ['--timeout', '5']), {})).timeoutMs, 5);
});

test('a URL that is not http or https is rejected, from the flag and from the environment', async () => {
  for (const url of ['127.0.0.1:7200', 'ftp://h', 'http://', 'http://a,b']) {
    assert.instance(await clientOf(parseFlags(CLIENT_FLAGS, ['--url', url]), {}).catch((error) => error), FlagError);
    assert.match(await clientOf(parseFlags(CLIENT_FLAGS, []), { SYNOD_URL: url }).then(String, String), /: --url: /);
  }
  await clientOf(parseFlags(CLIENT_FLAGS, ['--url', 'http://a:1, https://b:2']), {});
  await clientOf(parseFlags(CLIENT_FLAGS, []), { SYNOD_URL: '' });
});

test('a token file may be UTF-16, and may have a byte order mark and a line break', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'synod-token-'));
  const tokens = await Promise.all(
    (['utf8', 'utf16le'] as const).map(async (encoding) => {
      writeFileSync(join(directory, encoding), '\ufeffsecret\r\n', encoding);
      return (await clientOptionsOf(parseFlags(CLIENT_FLAGS, ['--token-file', join(directory, encoding)]), {})).token;
    }),
  );
  rmSync(directory, { recursive: true });
  assert.equal(tokens, ['secret', 'secret']);
});

test.run();
