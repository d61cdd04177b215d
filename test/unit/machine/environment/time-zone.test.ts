import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { validateOptions } from '../../../../src/config/index.ts';
import { type MachineDeployment, prepareMachine } from '../../../../src/coordinator/rollout/machine-deployment.ts';
import { installEnvironment } from '../../../../src/machine/environment/determinism.ts';
import { processTimeZone } from '../../../../src/machine/environment/time-zone.ts';
import { MachineModules } from '../../../support/machine-modules.ts';

const test = suite('machine/environment/time-zone');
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

async function deploy(modules: MachineModules, TZ: string, isNode = false) {
  process.env['TZ'] = TZ;
  const machine = modules.define('init: () => 0, apply() {}, query() {}');
  const deployment = await prepareMachine(validateOptions({ machine, directory: modules.root, replicas: 1 }), isNode);
  mkdirSync(join(modules.root, 'replica-0'), { recursive: true });
  deployment.record();
  return deployment;
}

const timesOf = ({ setup }: MachineDeployment) => localTimesIn(setup.environment?.timeZone);

test('a node under TZ=JST computes the times of a cluster in Asia/Tokyo, after a restart or as a new member', async () => {
  using founder = new MachineModules();
  using joiner = new MachineModules();
  const { announced } = await deploy(founder, 'Asia/Tokyo');
  const expected = localTimes();
  assert.equal(timesOf(await deploy(founder, 'JST')), expected);
  const joined = await deploy(joiner, 'JST', true);
  joined.noteZone(announced);
  assert.equal([timesOf(joined), timesOf(await deploy(joiner, 'JST', true))], [expected, expected]);
});

for (const setting of ['GMT+3', 'JST', 'PST']) {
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
