/** The browsers of the checks that drive a page. None is downloaded. */
import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { type Browser, type BrowserType, chromium } from 'playwright-core';
import { hasTool, install, run } from './kit.ts';

/** Chromium would otherwise contact its maker's servers. */
const QUIET = ['background-networking', 'component-update', 'sync', 'quic'].map((name) => `--disable-${name}`);

export function launchChromium(): Promise<Browser> {
  assert.ok(hasTool('chromium', 'chromium'), 'this check needs chromium');
  return chromium.launch({ executablePath: run('.', 'which', 'chromium').trim(), args: [...QUIET, '--no-first-run'] });
}

/** Later releases send a command of WebDriver BiDi that Debian's Firefox 153 lacks. */
const PLAYWRIGHT_FOR_FIREFOX = 'playwright-core@1.58.2';

/** Installs its driver into the new folder `folder`. Without DNS, Firefox cannot contact its maker's servers. */
export function launchFirefox(folder: string): Promise<Browser> {
  assert.ok(hasTool('firefox-esr', 'firefox-esr'), 'this check needs firefox-esr');
  install(folder, '--ignore-scripts', PLAYWRIGHT_FOR_FIREFOX);
  const firefox: BrowserType = createRequire(`${folder}/`)('playwright-core').firefox;
  const executablePath = run('.', 'which', 'firefox-esr').trim();
  return firefox.launch({ channel: 'moz-firefox', executablePath, firefoxUserPrefs: { 'network.dns.disabled': true } });
}
