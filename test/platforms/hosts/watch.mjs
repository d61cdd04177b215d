// Runs the example under a watcher, edits it twice, and checks that the last edit causes exactly one more run.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync } from 'node:fs';

const { args, restart, idle } = {
  nodemon: {
    args: ['node_modules/nodemon/bin/nodemon.js'],
    restart: /restarting due to/g,
    idle: /hello\n.*clean exit/s,
  },
  node: { args: ['--watch'], restart: /Restarting/g, idle: /hello\n.*Completed running/s },
}[process.argv[2]];

const watcher = spawn(process.execPath, [...args, 'example.mjs'], { stdio: ['ignore', 'pipe', 'inherit'] });
const signal = AbortSignal.timeout(60_000);
let output = '';
watcher.stdout.on('data', (text) => {
  output += text;
});

async function untilIdle() {
  while (!idle.test(output)) {
    assert.doesNotMatch(output, /app crashed|Failed running/);
    await once(watcher.stdout, 'data', { signal });
  }
}

try {
  await untilIdle();
  // Creating the data directory may restart the program, so only the second edit is judged.
  for (let edit = 0; edit < 2; edit++) {
    output = '';
    appendFileSync('example.mjs', '\n');
    await untilIdle();
  }
  assert.equal(output.match(restart)?.length, 1);
} catch (error) {
  console.error(output);
  throw error;
} finally {
  watcher.kill();
}
