/** The name of the process's time zone, if `TZ` is not an IANA name. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { installEnvironment } from '../../../src/machine/determinism.ts';
import { processTimeZone } from '../../../src/machine/time-zone.ts';

const test = suite('machine/time-zone');
const original = process.env['TZ'];
const localTimes = () => [1e12, 1.7e12, 1.72e12].map((ms) => [new Date(ms).getHours(), new Date(ms).getMinutes()]);

function localTimesIn(zone: string | undefined, read: () => unknown = localTimes) {
  const uninstall = installEnvironment(zone);
  try {
    return read();
  } finally {
    uninstall();
  }
}

test.after.each(() => {
  if (original === undefined) delete process.env['TZ'];
  else process.env['TZ'] = original;
});

for (const setting of [':/etc/localtime', '', 'UTC0', 'JST-9', 'UTC+3', 'GMT+3', 'IST-5:30', 'Europe/Berlin'])
  test(`a process elsewhere reproduces the local times of TZ=${setting} from the zone's name`, () => {
    process.env['TZ'] = setting;
    const [name, expected] = [processTimeZone(), localTimes()];
    assert.equal(localTimesIn(name), expected);
    process.env['TZ'] = 'Pacific/Chatham';
    assert.equal(localTimesIn(name), expected);
  });

for (const setting of ['GMT+3', 'JST', 'PST']) {
  test(`a directory that recorded the name from Intl keeps its local times under TZ=${setting}`, () => {
    process.env['TZ'] = setting;
    assert.equal(localTimesIn(new Intl.DateTimeFormat().resolvedOptions().timeZone), localTimes());
  });

  test(`Date and Intl give the same times under TZ=${setting} as in a process elsewhere`, () => {
    process.env['TZ'] = setting;
    const name = processTimeZone();
    const read = () => [localTimes(), new Date(1e12).toLocaleString('en-US')];
    const own = localTimesIn(name, read);
    process.env['TZ'] = 'Pacific/Chatham';
    assert.equal(localTimesIn(name, read), own);
  });
}

test.run();
