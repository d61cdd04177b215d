// `node globals.mjs LIBRARY before|after`: lets a library replace globals, before or after Synod is imported.
import { writeSync } from 'node:fs';
import { createRequire } from 'node:module';

const require = createRequire(import.meta.url);
const LIBRARIES = {
  'zone.js': () => require('zone.js/node'),
  bluebird: () => Object.assign(globalThis, { Promise: require('bluebird') }),
  sinon: () => require('sinon').useFakeTimers(),
  'sinon-without-ticks': () => require('sinon').useFakeTimers({ toNotFake: ['nextTick'] }),
};

const [library, when] = process.argv.slice(2);
setTimeout(() => process.exit(1), 120_000).unref();
// zone.js reports an unhandled rejection only here. The check expects no other output than 'done'.
console.error = (error) => writeSync(error instanceof Error ? 1 : 2, `${error?.stack ?? error}\n`);
if (when === 'before') LIBRARIES[library]();
const { callEmbedded, callRemote } = await import('./calls.mjs');
if (when === 'after') LIBRARIES[library]();
await callEmbedded();
// The sockets of Node.js itself need the real process.nextTick.
if (library !== 'sinon') await callRemote();
writeSync(1, 'done\n');
