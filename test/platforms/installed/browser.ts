/** The browser of the checks that drive a page. None is downloaded. */
import assert from 'node:assert/strict';
import { type Browser, chromium } from 'playwright-core';
import { hasTool, run } from './kit.ts';

/** Chromium would otherwise contact its maker's servers. */
const QUIET = ['background-networking', 'component-update', 'sync', 'quic'].map((name) => `--disable-${name}`);

export function launchChromium(): Promise<Browser> {
  assert.ok(hasTool('chromium', 'chromium'), 'this check needs chromium');
  return chromium.launch({ executablePath: run('.', 'which', 'chromium').trim(), args: [...QUIET, '--no-first-run'] });
}
