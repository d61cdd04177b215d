/**
 * The longest wait of a caller while three nodes reshard in a rolling deployment. It is compared with the time from
 * opening to readiness when all nodes are stopped for the same change, with the build of `--base` if one is given.
 */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { join, resolve } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import type { NodeOptions } from '../../../src/index.ts';
import { freePorts } from '../../../test/support/node-process.ts';
import type { Settings } from '../../harness/flags.ts';
import type { BenchCase } from '../../harness/harness.ts';
import { NEW_SHARDS, OLD_SHARDS } from './reshard-data.ts';
import type { NodeStep } from './rolling-node.ts';

const NODE = fileURLToPath(new URL('./rolling-node.js', import.meta.url));
const OWN = new URL('../../../src/index.js', import.meta.url).href;
const PLACES = [0, 1, 2];

export function rollingCase({ base }: Settings, keys: number): BenchCase {
  const other = base === '' ? OWN : pathToFileURL(resolve(base, 'dist/src/index.js')).href;
  return {
    suite: 'reshard',
    name: 'rolling',
    async run({ scratch }) {
      const stoppedSeconds = await measure(other, scratch(), keys, true);
      const seconds = await measure(OWN, scratch(), keys, 'rolling');
      const ratio = { stoppedSeconds, timesStopped: seconds / stoppedSeconds };
      return { operation: 'keys', keys, seconds, opsPerSecond: keys / seconds, ...ratio };
    },
  };
}

function answerOf(node: ChildProcess): Promise<number> {
  return new Promise((done, fail) => {
    const onExit = (code: number | null): void => fail(new Error(`A node exited with code ${code}.`));
    node.once('exit', onExit).once('message', (answer) => {
      node.off('exit', onExit);
      done(answer as number);
    });
  });
}

async function measure(build: string, directory: string, keys: number, reshard: true | 'rolling'): Promise<number> {
  const members = (await freePorts(PLACES.length)).map((port, at) => `${at + 1}@127.0.0.1:${port}`).join();
  const nodes = PLACES.map(() => fork(NODE, [build]));
  const take = (at: number, step: NodeStep): Promise<number> => {
    nodes[at].send(step);
    return answerOf(nodes[at]);
  };
  const open = (at: number, options: NodeOptions): Promise<number> =>
    take(at, { open: { id: at + 1, members, directory: join(directory, `${reshard}-${at}`), ...options } });
  const request = { shards: NEW_SHARDS, reshard };
  try {
    await Promise.all(nodes.map(answerOf));
    await Promise.all(PLACES.map((at) => open(at, { shards: OLD_SHARDS, bootstrap: true })));
    await take(0, { fill: keys });
    let seconds: number;
    if (reshard === true) {
      await Promise.all(PLACES.map((at) => take(at, 'close')));
      seconds = Math.max(...(await Promise.all(PLACES.map((at) => open(at, request)))));
    } else {
      for (const at of PLACES) {
        await take(at, 'close');
        if (at < PLACES.length - 1) await open(at, request);
      }
      [seconds] = await Promise.all([take(0, 'call'), open(PLACES.length - 1, request)]);
    }
    const found = await take(1, 'count');
    if (found !== keys) throw new Error(`The cluster has ${found} keys instead of ${keys}.`);
    return seconds;
  } finally {
    // The CPU time of a node counts as a disturbance until the node has exited.
    await Promise.all(nodes.map((node) => node.kill('SIGKILL') && once(node, 'exit')));
  }
}
