/**
 * Measures the Paxos core alone: three replicas in one thread, with 100 commands per slot. The figures include all
 * three replicas and the harness that delivers their messages. The core sees only the lengths of values, not their
 * bytes.
 *
 * Child processes repeat the benchmark with the optional contract checks (SYNOD_CONTRACTS) enabled, and with assertions
 * disabled, to show what each kind of check costs.
 */
import { execFileSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { CONTRACTS } from '../../../src/base/assert.ts';
import { COMMAND_HEADER_BYTES } from '../../../src/rings/layout.ts';
import { type BenchCase, type Context, type Subject, windowed } from '../../harness/harness.ts';
import type { Figures, Row } from '../../harness/row.ts';
import { CoreCluster } from './core-cluster.ts';
import { logHash } from './log-hash.ts';

const COMMANDS_PER_SLOT = 100;
const WINDOW_SLOTS = 50_000;
/**
 * The Paxos timers are ticked once per this many slots. At about 600,000 slots per second, that approximates the real
 * tick interval of 10 ms.
 */
const SLOTS_PER_TICK = 5000;
const WINDOW_SLOTS_MAX = 256;
/** The environment variable that tells a child process that it is the benchmark run with assertions disabled. */
const NO_ASSERTS = 'SYNOD_BENCH_NO_ASSERTS';

export function paxosCases(): BenchCase[] {
  const cases = [
    windowed('paxos', 'pipeline-64', (context) => core(context, 64)),
    windowed('paxos', 'pipeline-1', (context) => core(context, 1)),
  ];
  if (CONTRACTS || process.env[NO_ASSERTS] === '1') return cases;
  return [
    ...cases,
    windowed('paxos', 'log-hash', logHash),
    { suite: 'paxos', name: 'pipeline-64-contracts', run: (context) => inChild(context, [], { SYNOD_CONTRACTS: '1' }) },
    {
      suite: 'paxos',
      name: 'pipeline-64-no-asserts',
      run: (context) => inChild(context, ['--import', withoutAsserts()], { [NO_ASSERTS]: '1' }),
    },
  ];
}

/**
 * Creates a workload that proposes `pipeline` slots at a time, and ticks the Paxos timers about as often as a real
 * clock would.
 */
function core({ settings }: Context, pipeline: number): Subject {
  const cluster = new CoreCluster(settings.replicas, settings.seed, WINDOW_SLOTS_MAX);
  cluster.elect();
  const valueBytes = COMMANDS_PER_SLOT * (COMMAND_HEADER_BYTES + settings.payload);
  return {
    operation: 'commands',
    window() {
      for (let slots = 0; slots < WINDOW_SLOTS;) {
        const before = slots;
        slots += cluster.propose(Math.min(pipeline, WINDOW_SLOTS - slots), valueBytes);
        if (Math.floor(slots / SLOTS_PER_TICK) > Math.floor(before / SLOTS_PER_TICK)) cluster.tick();
        cluster.settle();
      }
      return WINDOW_SLOTS * COMMANDS_PER_SLOT;
    },
    hash: () => Math.imul(cluster.messages, 31) + cluster.replicas[settings.replicas - 1].commitWatermark,
    figures: (commands, seconds) => ({
      replicas: settings.replicas,
      payloadBytes: settings.payload,
      commandsPerSlot: COMMANDS_PER_SLOT,
      slotsPerSecond: commands / COMMANDS_PER_SLOT / seconds,
      nsPerSlot: (seconds * 1e9 * COMMANDS_PER_SLOT) / commands,
      contracts: CONTRACTS,
    }),
  };
}

/** Returns a module for `--import` that makes `assert` in base/assert ignore its condition. */
function withoutAsserts(): string {
  const hook = `export async function load(url, context, next) {
    const module = await next(url, context);
    if (!url.endsWith('/base/assert.js')) return module;
    return { ...module, source: Buffer.from(module.source).toString().replace('if (!condition)', 'if (false)') };
  }`;
  const url = (text: string): string => `data:text/javascript,${encodeURIComponent(text)}`;
  return url(`import { register } from 'node:module'; register(${JSON.stringify(url(hook))});`);
}

async function inChild({ settings }: Context, flags: string[], change: Record<string, string>): Promise<Figures> {
  const main = fileURLToPath(new URL('../../main.js', import.meta.url));
  const args = ['paxos', '--only', 'pipeline-64', '--json', '--replicas', `${settings.replicas}`];
  args.push('--seconds', `${settings.seconds}`, '--payload', `${settings.payload}`, '--seed', `${settings.seed}`);
  const env = { ...process.env, ...change };
  const text = execFileSync(process.execPath, [...flags, main, ...args], { encoding: 'utf8', env });
  const { name, ok, suite, case: _case, ...figures } = JSON.parse(text) as Row;
  if (!ok || name !== 'bench' || suite !== 'paxos') throw new Error(`The run in a child process failed: ${text}`);
  return { ...figures, asserts: change[NO_ASSERTS] !== '1' };
}
