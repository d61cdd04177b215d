/** Runs the quick ones among the deployments with which the release check compares releases. */
import { spawnSync } from 'node:child_process';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { THIS_CHECKOUT } from './concurrent-stage.ts';
import { findFailure } from './setups.ts';

const test = suite('integration: setups');
const onLinux = process.platform === 'linux' ? test : test.skip;
const withCompiler = spawnSync('cc', ['--version']).status === 0 ? onLinux : test.skip;

for (const [define, name] of [
  [onLinux, "one node, a root, the client's named pipes"],
  [onLinux, 'a node and a waiting client read every secret from a pipe'],
  [onLinux, 'a node restarts with its access rules from a pipe'],
  [onLinux, 'one node trusts only its intermediate, and its clients have tokens'],
  [withCompiler, 'IPv4 only: a node answers probes while it waits to be added'],
] as const)
  define(name, async () => assert.is(await findFailure(name, THIS_CHECKOUT), undefined));

test.run();
