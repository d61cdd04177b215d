import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { containerFile } from '../../../../src/cli/manifests/container.ts';

const test = suite('cli/manifests/container');

test('the image runs as nobody, whatever starts it', () => {
  const lines = containerFile().split('\n');
  assert.is(
    lines.findLast((line) => /^(?:FROM|USER) /.test(line)),
    'USER 65534:65534',
  );
});

test.run();
