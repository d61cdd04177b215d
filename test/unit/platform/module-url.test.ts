import { existsSync } from 'node:fs';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { SynodError } from '../../../src/base/errors.ts';
import { moduleUrl, moduleUrlFrom } from '../../../src/platform/module-url.ts';

const test = suite('platform/module-url');

test('the entry file of every thread exists at its resolved URL', () => {
  for (const path of [
    'workers/group-worker',
    'workers/transport-worker',
    'workers/snapshot-worker',
    'src/machine/kv/machine',
  ]) {
    assert.ok(existsSync(moduleUrl(path)), path);
  }
});

test('inside a bundle, the error explains how to mark synod as external', () => {
  for (const here of [undefined, 'file:///app/dist/server/main.mjs']) {
    assert.throws(
      () => moduleUrlFrom(here, 'workers/group-worker'),
      (error: SynodError) => error.code === 'ERR_SYNOD_CONFIG' && /Mark it as external/.test(error.message),
    );
  }
});

test.run();
