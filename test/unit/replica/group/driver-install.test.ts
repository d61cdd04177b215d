/** What the driver reports when it installs a peer's snapshot. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { DriverKit } from '../../../support/driver-kit.ts';

const test = suite('replica/group/driver, installing');

test("the snapshot's commit watermark is reported, although no further slot is chosen", () => {
  const { driver, observer } = new DriverKit(0, 3);
  driver.finishRecovery(0);
  driver.install(40, 100);
  assert.is(observer.commits.at(-1), 40);
});

test.run();
