/** Records the C++ kv machine of a built checkout of release 0.12: `kv-histories-main.js CHECKOUT FIXTURE`. */
import { writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { serialize } from 'node:v8';
import { brotliCompressSync } from 'node:zlib';
import * as fc from 'fast-check';
import { earlyScripts, latestScripts, play, type Recording, STREAMS } from '../../support/kv-histories.ts';

const [checkout, fixture] = process.argv.slice(2);
const load = (name: string) => import(pathToFileURL(resolve(checkout, `dist/src/${name}.js`)).href);
const { createMachine } = await load('machine/kv/builtin');
const { NativeMachine, nativeOpener } = await load('machine/native-machine');
const { binding } = (await load('platform/addon/binding')).loadNative('required');
const engine = {
  ...(await load('replica/apply/applier')),
  ...(await load('replica/apply/session-table')),
  createMachine() {
    const machine = createMachine({ groupId: 0, replicaIndex: 0, openNative: nativeOpener(binding, 0, 0) });
    if (!(machine instanceof NativeMachine)) throw new Error('The checkout has no C++ kv machine.');
    return machine;
  },
};
const scripts = [
  ...(await fc.sample(earlyScripts, { seed: 1, numRuns: 40 })),
  ...(await fc.sample(latestScripts, { seed: 2, numRuns: 40 })),
];
const recording: Recording = {
  scripts: scripts.map((steps) => ({ steps, ...play(engine, steps) })),
  streams: Object.fromEntries(Object.entries(STREAMS).map(([name, steps]) => [name, play(engine, steps())])),
};
writeFileSync(fixture, brotliCompressSync(serialize(recording)));
