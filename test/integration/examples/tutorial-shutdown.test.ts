/** Nothing but a signal ends the tutorial's service, and a signal does although callers keep their connections open. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { Agent, type IncomingMessage, request } from 'node:http';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { transformSync } from 'esbuild';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { sendMalformedRequests } from '../../support/malformed-requests.ts';
import { tutorialText } from '../../support/tutorial-wallets.ts';
import { until } from '../../support/until.ts';

const ROOT = fileURLToPath(new URL('../../../../', import.meta.url));
const CALLERS = 8;
const PRINT_PORT = "server.on('listening', () => console.log(server.address().port));";

/** Saves the first version of each file of the tutorial. */
function saveService(home: string): void {
  for (const [, name, source] of [...tutorialText().matchAll(/```ts\n\/\/ (\w+)\.ts\n(.*?)```/gs)].reverse()) {
    const { code } = transformSync(source.replaceAll(".ts'", ".js'"), { loader: 'ts' });
    writeFileSync(join(home, `${name}.js`), name === 'server' ? code + PRINT_PORT : code);
  }
  writeFileSync(join(home, 'package.json'), '{ "type": "module" }');
  mkdirSync(join(home, 'node_modules'));
  symlinkSync(ROOT, join(home, 'node_modules/synod'));
}

async function withService(use: (service: ChildProcess, port: number) => Promise<void>): Promise<void> {
  const home = mkdtempSync(join(tmpdir(), 'synod-tutorial-'));
  saveService(home);
  const env = { ...process.env, PORT: '0' };
  const service = spawn(process.execPath, ['server.js'], { cwd: home, env, stdio: ['ignore', 'pipe', 'inherit'] });
  try {
    await use(service, Number((await once(service.stdout, 'data'))[0]));
  } finally {
    service.kill('SIGKILL');
    rmSync(home, { recursive: true, force: true, maxRetries: 5 });
  }
}

const test = suite('examples/tutorial-shutdown');

test("the tutorial's service survives malformed requests, and refuses a long body before its end", () =>
  withService(async (_service, port) => {
    await sendMalformedRequests(port, ['GET /ann', 'POST /ann']);
    const endless = request({ host: '127.0.0.1', port, path: '/ann', method: 'POST' }).on('error', () => {});
    endless.write(' '.repeat(20_000));
    const [response] = await once(endless, 'response', { signal: AbortSignal.timeout(60_000) });
    assert.is(response.statusCode, 400);
    endless.destroy();
    assert.is(await (await fetch(`http://127.0.0.1:${port}/ann`)).text(), '0\n');
  }));

test("the tutorial's service stops under keep-alive load, and despite a connection that sends nothing", () =>
  withService(async (service, port) => {
    connect(port, '127.0.0.1').on('error', () => {});
    const agent = new Agent({ keepAlive: true });
    let answers = 0;
    const callers = Array.from({ length: CALLERS }, async () => {
      for (;;) {
        const call = request({ host: '127.0.0.1', port, path: '/ann', method: 'POST', agent });
        const [response] = (await once(call.end('{"type":"deposit","amount":1}'), 'response')) as [IncomingMessage];
        await once(response.resume(), 'end');
        if (response.statusCode === 200) answers += 1;
      }
    });
    const stopped = Promise.allSettled(callers);
    await until(() => answers > 10 * CALLERS, 60_000);
    // This request is certainly in progress at the signal, because its body is missing.
    const slow = request({ host: '127.0.0.1', port, path: '/bob', method: 'POST', agent });
    await once(
      slow.setHeader('expect', '100-continue').on('socket', () => slow.flushHeaders()),
      'continue',
    );
    const answered = once(slow, 'response');

    service.kill('SIGTERM');
    await Promise.race(callers).catch(() => {});
    slow.end('{"type":"deposit","amount":1}');
    const [{ statusCode, headers }] = (await answered) as [IncomingMessage];
    assert.equal([statusCode, headers.connection], [200, 'close']);
    await stopped;
    await until(() => service.exitCode !== null, 60_000);
    assert.is(service.exitCode, 0);
  }));

test.run();
