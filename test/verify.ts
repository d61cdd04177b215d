/** `npm run verify -- <name> [flags]`: runs one of the checks that take too long for `npm test`. */
import { spawnSync } from 'node:child_process';
import { availableParallelism } from 'node:os';
import { fileURLToPath } from 'node:url';

interface Check {
  summary: string;
  /** The program's path below `dist/test`, followed by its fixed arguments. */
  command: readonly string[];
  nodeFlags?: readonly string[];
  /** Turns on the `requires` and `ensures` contracts. */
  contracts?: boolean;
  env?: Readonly<Record<string, string>>;
}

const SWARM = 'sim/swarm-main.js';

const CHECKS: Readonly<Record<string, Check>> = {
  swarm: { summary: 'simulates fresh seeds', command: [SWARM] },
  members: { summary: 'simulates seeds with membership changes', command: [SWARM, '--changes', '--ticks', '1500'] },
  'sim-ci': {
    summary: 'simulates the 100 seeds derived from the current commit',
    // A second job would compile the same code again, and measuring the lines would repeat seeds without optimization.
    command: [SWARM, '--from', 'commit', '--seeds', '100', '--ticks', '6000', '--jobs', '1', '--coverage-seeds', '0'],
  },
  nodes: {
    summary: 'plays random stories of the whole product',
    command: ['sim/nodes/main.js'],
    nodeFlags: ['--single-threaded-gc', '--max-semi-space-size=64', '--min-semi-space-size=64'],
    contracts: true,
  },
  promises: {
    summary: 'compares whole nodes with the model of what applications are promised',
    command: ['sim/nodes/promises/main.js'],
    contracts: true,
  },
  cores: {
    summary: 'runs the integration tests, including the tutorial, with 16 cores reported',
    command: ['run.js', `--jobs=${availableParallelism()}`, 'integration/'],
    env: { NODE_OPTIONS: `--import=${new URL('support/many-cores.js', import.meta.url)}` },
  },
  endurance: {
    summary: 'runs one long simulation and watches its memory',
    command: ['sim/endurance-main.js'],
    nodeFlags: ['--single-threaded-gc'],
  },
  exhaustive: {
    summary: 'explores small scopes of the real core',
    command: ['model/exhaustive/main.js'],
    contracts: true,
  },
  membership: { summary: 'explores the model of membership changes', command: ['model/membership/main.js'] },
  copies: { summary: 'explores the model of copied directories', command: ['model/copies/main.js'] },
  powercuts: { summary: 'cuts the power under several logs', command: ['faults/power-cuts/main.js'], contracts: true },
  fuzz: { summary: 'feeds seeded random frames to the peer protocol', command: ['faults/fuzz/main.js'] },
  kill9: { summary: 'kills a loaded process again and again', command: ['integration/durability/kill9-main.js'] },
  upgrade: {
    summary: 'upgrades an earlier build node by node under load',
    command: ['integration/compatibility/rolling-upgrade-main.js'],
  },
  'round-trip': {
    summary: 'takes directories from an earlier build to this one and back, with kills',
    command: ['integration/compatibility/round-trip-main.js'],
  },
  compare: {
    summary: 'runs the same concurrent programs on an earlier build and on this one',
    command: ['integration/compatibility/compare-main.js'],
  },
  setups: {
    summary: 'runs ordinary deployments on earlier builds and on this one',
    command: ['integration/compatibility/setups-main.js'],
  },
  events: {
    summary: 'resumes an EventSource over 16,384 shards; needs nginx and 8 GiB',
    command: ['integration/client/remote-events.test.js'],
    env: { SYNOD_TEST_SHARDS: '16384', MALLOC_MMAP_MAX_: '1000000' },
  },
  installed: {
    summary: 'installs the package as users do; needs micromamba',
    command: ['platforms/installed/main.js'],
  },
  shop: {
    summary: 'runs the example project from the tarball, in a browser',
    command: ['platforms/installed/shop.js'],
  },
  react: {
    summary: 'follows the guide to a live React page from the tarball, in a browser',
    command: ['platforms/installed/react.js'],
  },
  docs: { summary: 'checks the site that npm run docs has built, in a browser', command: ['site/check.js'] },
  git: { summary: 'installs from a git URL with npm, pnpm and Yarn', command: ['platforms/installed/from-git.js'] },
  ecosystem: {
    summary: 'runs the adapters against the libraries that they serve',
    command: ['platforms/ecosystem/main.js'],
  },
  hosts: {
    summary: "runs the README's example under watchers, test runners and bundlers",
    command: ['platforms/hosts/main.js'],
  },
  kubernetes: {
    summary: "follows the manual's procedures against the real controller; needs micromamba",
    command: ['platforms/kubernetes/main.js'],
  },
  windows: {
    summary: 'runs the package on Windows, under Wine',
    command: ['platforms/installed/windows.js'],
  },
  'no-temporal': {
    summary: 'runs tests on a build of Node.js without Temporal; needs micromamba',
    command: ['platforms/installed/no-temporal.js'],
  },
  arm64: { summary: 'runs the package on emulated arm64', command: ['platforms/installed/arm64.js'] },
  guest: { summary: 'tests RDMA and persistent memory in an emulated machine', command: ['platforms/guest/main.js'] },
};

function main([name, ...flags]: readonly string[]): number {
  if (name === undefined || !Object.hasOwn(CHECKS, name)) {
    if (name !== undefined) console.error(`Unknown check '${name}'.`);
    console.log('Usage: npm run verify -- <name> [flags]\n');
    for (const [key, { summary }] of Object.entries(CHECKS)) console.log(`  ${key.padEnd(12)}${summary}`);
    return name === undefined ? 0 : 2;
  }
  const { command, nodeFlags = [], contracts = false } = CHECKS[name];
  const program = fileURLToPath(new URL(command[0], import.meta.url));
  const env = { ...process.env, ...CHECKS[name].env, ...(contracts && { SYNOD_CONTRACTS: '1' }) };
  const args = [...nodeFlags, program, ...command.slice(1), ...flags];
  return spawnSync(process.execPath, args, { stdio: 'inherit', env }).status ?? 1;
}

process.exitCode = main(process.argv.slice(2));
