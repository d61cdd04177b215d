/** Tests the screen and the JSON output of `synod top`. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Overview } from '../../../../src/api/status/overview.ts';
import { HttpServer } from '../../../../src/server/http/server.ts';
import type { ServedStatus } from '../../../../src/server/served-handle.ts';
import { AssessedTarget } from '../../../support/assessed-target.ts';
import { effort } from '../../../support/effort.ts';
import { watchScene } from '../../../support/monitor-scenes.ts';
import { runCli } from '../../../support/run-cli.ts';
import { until } from '../../../support/until.ts';

const test = suite('cli/commands/top');

test('a screen begins with the health summary, and --json prints the whole overview', async () => {
  const target = new AssessedTarget();
  const part = { shard: 0, leader: 1, error: undefined, role: 'follower', commands: 0, snapshot: { ageMs: -1 } };
  const links = [
    { node: 1, state: 'up' },
    { node: 3, state: 'down' },
  ];
  target.state = { id: 2, shards: [part], workers: [], links } as ServedStatus;
  const listen = { host: '127.0.0.1', port: 0 };
  const endpoint = await HttpServer.open({ target, listen, payloadBytesMax: 100, timeoutMs: 1000 });
  try {
    const { code, stdout } = await runCli(['top', '--url', endpoint.url]);
    assert.is(code, 0);
    assert.match(stdout, /^! Serving without node 3\n/);
    const overview = JSON.parse((await runCli(['top', '--json', '--url', endpoint.url])).stdout);
    assert.equal([overview.level, overview.voting, overview.needed], ['warn', 2, 2]);
  } finally {
    await endpoint.close();
  }
  assert.is((await runCli(['top', '--url', 'http://127.0.0.1:1'])).code, 3);
});

test('a single screen and --json show the rates of a node that starts to measure when it is asked', async () => {
  const first = watchScene({}, Date.now()).overview as Overview;
  let samples = 0;
  const assess = async (): Promise<Overview> =>
    samples++ % 2 === 0 ? { ...first, scope: '', rate: 0 } : { ...first, rate: 250, readRate: 70 };
  const target = Object.assign(new AssessedTarget(), { assess });
  const listen = { host: '127.0.0.1', port: 0 };
  const endpoint = await HttpServer.open({ target, listen, payloadBytesMax: 100, timeoutMs: 1000 });
  try {
    const top = async (flag: string) => (await runCli(['top', flag, '--url', endpoint.url])).stdout;
    assert.match(await top('--once'), /calls of the cluster\nwrites\/s +250 .*\nreads\/s +70 /);
    assert.is((JSON.parse(await top('--json')) as Overview).rate, 250);
  } finally {
    await endpoint.close();
  }
});

const hasScript = spawnSync('script', ['--version']).status === 0;

(hasScript ? test : test.skip)('in a terminal (needs script), q quits and refreshes print no warning', async () => {
  const target = new AssessedTarget();
  const part = { shard: 0, leader: 1, error: undefined, role: 'leader', commands: 0, snapshot: { ageMs: -1 } };
  target.state = { id: 1, shards: [part], workers: [], links: [] } as ServedStatus;
  const listen = { host: '127.0.0.1', port: 0 };
  const endpoint = await HttpServer.open({ target, listen, payloadBytesMax: 100, timeoutMs: 1000 });
  const main = fileURLToPath(new URL('../../../../src/cli/main.js', import.meta.url));
  const env = { ...process.env, NODE: process.execPath, MAIN: main, SYNOD_URL: endpoint.url };
  const child = spawn('script', ['-qec', '"$NODE" "$MAIN" top', '/dev/null'], { env });
  const exit = once(child, 'close');
  let screens = '';
  child.stdout.on('data', (chunk) => {
    screens += chunk;
  });
  try {
    // Node.js warns at the eleventh listener.
    await until(() => screens.split('\x1b[H').length > effort(1, 12));
    child.stdin.write('q');
    assert.equal(await exit, [0, null]);
    assert.not.match(screens, 'Warning');
    assert.ok(screens.endsWith('\x1b[?1049l'), 'the terminal is restored');
  } finally {
    child.kill();
    await endpoint.close();
  }
});

test.run();
