/** Tests the screen and the JSON output of `synod top`. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Overview } from '../../../../src/api/status/overview.ts';
import { HttpServer } from '../../../../src/server/http/server.ts';
import type { TargetStatus } from '../../../../src/server/target.ts';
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
  target.state = { id: 2, shards: [part], workers: [], links } as TargetStatus;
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

test('a single screen and --json show the rates between two samples', async () => {
  const { overview } = watchScene({}, Date.now());
  const first = overview as Overview;
  let samples = 0;
  const assess = async (): Promise<Overview> => {
    const nodes = first.nodes.map((node) => ({ ...node, logRate: 4096 }));
    samples += 1;
    return { ...first, nodes, rate: 0, at: first.at + 2000 * samples, acknowledged: 500 * samples };
  };
  const target = Object.assign(new AssessedTarget(), { assess });
  const listen = { host: '127.0.0.1', port: 0 };
  const endpoint = await HttpServer.open({ target, listen, payloadBytesMax: 100, timeoutMs: 1000 });
  try {
    const top = async (flag: string) => (await runCli(['top', flag, '--url', endpoint.url])).stdout;
    const [screen, json] = await Promise.all([top('--once'), top('--json')]);
    assert.match(screen, /commands\/s +250 /);
    const { rate, nodes } = JSON.parse(json) as Overview;
    assert.equal([rate, nodes[0].logRate], [250, 4096]);
  } finally {
    await endpoint.close();
  }
});

const hasScript = spawnSync('script', ['--version']).status === 0;

(hasScript ? test : test.skip)('in a terminal (needs script), q quits and refreshes print no warning', async () => {
  const target = new AssessedTarget();
  const part = { shard: 0, leader: 1, error: undefined, role: 'leader', commands: 0, snapshot: { ageMs: -1 } };
  target.state = { id: 1, shards: [part], workers: [], links: [] } as TargetStatus;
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
