/** Opens a program of the manual through nginx with HTTPS, in Chromium and in Firefox. */
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import type { BrowserContext } from 'playwright-core';
import { TestCertificates } from '../../support/certificates.ts';
import { hasNginx, startNginx } from '../../support/nginx.ts';
import { launchChromium, launchFirefox } from './browser.ts';
import { hasTool } from './kit.ts';

/** Calls `use` once for each browser. `folder` is temporary, and `location` is the site's block of that name. */
export async function behindHttps(
  folder: string,
  location: string,
  use: (context: BrowserContext, origin: string) => Promise<void>,
): Promise<void> {
  if (!hasNginx()) hasTool('nginx', 'nginx');
  assert.ok(hasNginx(), 'this check needs nginx');
  const certificates = await TestCertificates.make();
  const { certificate, key } = await certificates.node(1);
  const tls = `ssl_certificate ${certificate}; ssl_certificate_key ${key};`;
  await using nginx = await startNginx((port) => `server { listen 127.0.0.1:${port} ssl; ${tls} ${location} }`);
  rmSync(certificates.directory, { recursive: true });
  for (const launch of [launchChromium, () => launchFirefox(join(folder, 'firefox'))]) {
    await using browser = await launch();
    const context = await browser.newContext({ ignoreHTTPSErrors: true });
    const errors: Error[] = [];
    context.on('weberror', (error) => errors.push(error.error()));
    await use(context, nginx.url.replace('http', 'https'));
    // Firefox reports a connection to a stopped server like an exception.
    const exceptions = errors.filter((error) => !/Firefox can.t establish a connection/.test(`${error}`));
    assert.deepEqual(exceptions, []);
  }
}
