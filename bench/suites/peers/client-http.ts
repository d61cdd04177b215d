/**
 * Measures `PUT /kv` over 64 keep-alive connections to the leader of three durable nodes. If SYNOD_BASELINE names
 * another built checkout of Synod, a cluster of that build is measured too, in alternating rounds.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { connect } from 'node:net';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { freePorts } from '../../../test/support/node-process.ts';
import { until } from '../../../test/support/until.ts';
import type { Context } from '../../harness/harness.ts';
import type { Figures } from '../../harness/row.ts';
import { median } from '../../harness/statistics.ts';

const CONNECTIONS = 64;
const ROUNDS = 3;
const MAIN = 'src/cli/main.js';

export async function measureHttpPuts({ settings, scratch }: Context): Promise<Figures> {
  const baseline = process.env['SYNOD_BASELINE'];
  await using own = await startNodes(fileURLToPath(new URL(`../../../${MAIN}`, import.meta.url)), scratch());
  await using other = baseline ? await startNodes(join(baseline, 'dist', MAIN), scratch()) : undefined;
  const rounds: number[][] = [];
  // The first round is the warm-up.
  for (let round = 0; round <= ROUNDS; round++) {
    const run = (port: number) => putsPerSecond(port, settings.payload, 1000 * settings.seconds);
    rounds.push([await run(own.port), other === undefined ? 0 : await run(other.port)]);
  }
  const middle = (figure: (rates: number[]) => number) =>
    median(
      rounds
        .slice(1)
        .map(figure)
        .sort((a, b) => a - b),
    );
  const figures = { shards: 1, inFlight: CONNECTIONS, opsPerSecond: middle(([rate]) => rate) };
  if (other === undefined) return { ...figures, baselineMissing: 'SYNOD_BASELINE is not set' };
  return { ...figures, baselinePerSecond: middle(([, rate]) => rate), baselineTimes: middle(([a, b]) => a / b) };
}

/**
 * Starts three node processes and waits until they are ready. Resolves with the leader's client port and a disposer
 * that kills them.
 */
async function startNodes(program: string, directory: string): Promise<{ port: number } & AsyncDisposable> {
  const ports = await freePorts(6);
  const members = [0, 1, 2].map((i) => `${i + 1}@127.0.0.1:${ports[i]}`).join();
  const children = [0, 1, 2].map((i) => {
    const flags = `--id ${i + 1} --members ${members} --shards 1 --transport tcp --client-listen ${ports[3 + i]}`;
    const args = [program, 'node', '--bootstrap', '--directory', join(directory, `${i}`), ...flags.split(' ')];
    return spawn(process.execPath, args, { stdio: 'ignore' });
  });
  const exits = children.map((child) => once(child, 'exit'));
  const stop = async (): Promise<void> => {
    for (const child of children) child.kill('SIGKILL');
    await Promise.all(exits);
  };
  try {
    for (const port of ports.slice(3))
      await until(() =>
        fetch(`http://127.0.0.1:${port}/readyz`).then(
          ({ ok }) => ok,
          () => false,
        ),
      );
    const { shards } = (await (await fetch(`http://127.0.0.1:${ports[3]}/status`)).json()) as {
      shards: { leader: number }[];
    };
    return { port: ports[2 + Math.max(1, shards[0].leader)], [Symbol.asyncDispose]: stop };
  } catch (error) {
    await stop();
    throw error;
  }
}

/**
 * Sends HTTP puts for `ms` milliseconds and returns their rate. It writes to raw sockets, because Node's HTTP client
 * would use more CPU than the server being measured.
 */
async function putsPerSecond(port: number, valueBytes: number, ms: number): Promise<number> {
  const rest = ` HTTP/1.1\r\nhost: localhost\r\ncontent-length: ${valueBytes}\r\n\r\n${'v'.repeat(valueBytes)}`;
  const start = performance.now();
  let puts = 0;
  const run = (): Promise<void> =>
    new Promise((resolve, reject) => {
      const socket = connect(port, '127.0.0.1').setNoDelay(true).setEncoding('latin1');
      const send = () => socket.write(`PUT /kv/key-${puts++ % 10_000}${rest}`);
      socket.on('error', reject).on('close', resolve);
      socket.on('data', (text: string) => {
        if (text.includes('"error"')) socket.destroy(new Error(text));
        else if (text.endsWith('}\n')) performance.now() - start < ms ? send() : socket.destroy();
      });
      send();
    });
  await Promise.all(Array.from({ length: CONNECTIONS }, run));
  return (1000 * puts) / (performance.now() - start);
}
