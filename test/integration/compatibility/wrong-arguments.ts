/**
 * Gives each public call wrong values, in one argument or option at a time, and records how it ends. It uses only the
 * public API, so that it runs on an earlier release too.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { inspect } from 'node:util';
import { freePorts } from '../../support/node-process.ts';
import { processWarningsOf } from '../../support/process-warnings.ts';
import type { Stage } from './concurrent-programs.ts';
import { machineOf } from './concurrent-stage.ts';
import { loadRelease } from './release-api.ts';

/** The right arguments of each method. They are made anew for each call, so that no call waits for an earlier one's lock. */
type Methods = () => Record<string, unknown[]>;
/** For each call, 'accepted', the code of its error, or the text of an error that is not Synod's. */
export type Endings = Map<string, string>;

const TIMEOUT_MS = 60_000;
const WRONG: readonly unknown[] = ['order-1', TIMEOUT_MS, true, null, undefined, {}];
const ACCEPTED = 'accepted';
const BYTES = new Uint8Array(8);
const LIMITS = { timeout: TIMEOUT_MS, signal: new AbortController().signal };
const READING = { ...LIMITS, consistency: 'linearizable' };
const HOLDING = { ...LIMITS, ttlMs: TIMEOUT_MS };
/** A signal for calls that run until it is aborted. It is never replaced, and nor are the options that have it. */
const STOPPED = AbortSignal.abort();

const isPlain = (value: unknown): value is Record<string, unknown> => (value as object | null)?.constructor === Object;
const isClear = (ending: string): boolean => ending === ACCEPTED || /^ERR_SYNOD_(?!INVARIANT)\w+$/.test(ending);
const wrongFor = (right: unknown): unknown[] =>
  right === STOPPED || (isPlain(right) && right['signal'] === STOPPED)
    ? []
    : WRONG.filter((value) => value === null || typeof value !== typeof right || (isPlain(value) && !isPlain(right)));

/** Returns the calls that end without a clear error, or differently than on an earlier release. */
export function faultsOf(later: Endings, earlier: Endings = new Map()): string[] {
  return [...later].flatMap(([call, ending]) => {
    const before = earlier.get(call) ?? ending;
    if (!isClear(ending)) return [`${call}: ${ending}`];
    return isClear(before) && before !== ending ? [`${call}: ${ending}, against ${before}`] : [];
  });
}

async function endingOf(call: () => unknown): Promise<string> {
  try {
    const result = Object(await call());
    await (result.toArray ?? result.commit ?? result[Symbol.asyncDispose] ?? result.close)?.call(result);
    return ACCEPTED;
  } catch (thrown) {
    // A batch gives a raw error a code.
    const error = 'results' in Object(thrown) ? (thrown as Error).cause : thrown;
    if (error === STOPPED.reason) return ACCEPTED;
    return (error as Error).name === 'SynodError' ? (error as { code: string }).code : String(error);
  }
}

class Recorder {
  readonly endings: Endings = new Map();

  /** `subject` may be a function that makes a new one. A method that the release lacks is skipped. */
  async record(name: string, subject: object, methods: Methods): Promise<void> {
    const next = () => (typeof subject === 'function' ? subject() : subject);
    for (const [method, right] of Object.entries(methods())) {
      if (next()[method] === undefined) continue;
      const attempt = async (at: number, shown: unknown, replace: (right: unknown) => unknown): Promise<void> => {
        const values = methods()[method];
        const ending = await endingOf(() => next()[method](...values.with(at, replace(values[at]))));
        this.endings.set(`${name}.${method}(${'_, '.repeat(at)}${inspect(shown)})`, ending);
      };
      for (const [at, argument] of right.entries()) {
        for (const wrong of wrongFor(argument)) await attempt(at, wrong, () => wrong);
        for (const [option, value] of Object.entries(isPlain(argument) ? argument : {}))
          for (const wrong of wrongFor(value))
            await attempt(at, { [option]: wrong }, (options) => ({ ...(options as object), [option]: wrong }));
      }
    }
  }
}

let names = 0;
const fresh = (): string => `name-${names++}`;

const callsWith =
  (payload: unknown): Methods =>
  () => ({
    propose: ['k', payload, { ...LIMITS, id: undefined }],
    proposeMany: [[['k', payload]], LIMITS],
    proposeAtomic: [[['k', payload]], LIMITS],
    readAtomic: [[['k', payload]], READING],
    index: ['name'],
    tryPropose: ['k', payload],
    read: ['k', payload, READING],
    subscribe: ['k', payload, { signal: LIMITS.signal }],
    session: [{ key: 'k', token: undefined, timeout: TIMEOUT_MS }],
    machineSession: [{ key: 'k' }],
    lane: ['k', { reads: 'stale' }],
    shardOf: ['k'],
    watch: ['k', {}],
  });

const STORE: Methods = () => ({
  get: ['k', READING],
  ttl: ['k', READING],
  put: ['k', 'v', { ...HOLDING, id: fresh() }],
  delete: ['k', LIMITS],
  increment: [fresh(), 1, HOLDING],
  touch: ['k', HOLDING],
  update: ['k', () => 'v', LIMITS],
  getMany: [['k'], READING],
  putMany: [[['k', 'v']], HOLDING],
  deleteMany: [['k'], LIMITS],
  list: [{ prefix: 'k' }, { ...READING, limit: 1 }],
  count: [{ prefix: 'k' }, READING],
  clear: [{ prefix: 'k' }, LIMITS],
  watch: [{ prefix: 'k' }, { signal: LIMITS.signal, initial: true }],
  transaction: [() => {}, LIMITS],
  lease: [HOLDING],
  shardOf: ['k'],
});

const ATOMIC: Methods = () => ({
  check: ['k', { value: 'v' }],
  get: ['k'],
  put: ['k', 'v', { ttlMs: TIMEOUT_MS }],
  delete: ['k'],
  increment: [fresh(), 1, {}],
  else: [(operations: unknown) => operations],
  commit: [LIMITS],
});

async function recordLibrary(
  recorder: Recorder,
  name: string,
  api: Stage['api'],
  host: Stage['hosts'][0],
): Promise<void> {
  const rate = { limit: 1, perMs: 1000 };
  const work = async (): Promise<void> => {};
  await recorder.record(`${name}: store`, api.kv(host), STORE);
  await recorder.record(`${name}: atomic`, () => api.kv(host).atomic(), ATOMIC);
  await recorder.record(`${name}: synod`, api, () => ({
    kv: [host, { values: undefined }],
    lock: [host, fresh(), HOLDING],
    election: [host, fresh(), HOLDING],
    barrier: [host, fresh(), { ...HOLDING, parties: 1 }],
    queue: [host, fresh(), LIMITS],
    rateLimiter: [host, fresh(), rate],
    liveConfig: [host, fresh(), { ...LIMITS, defaults: {} }],
    schedule: [host, fresh(), work, { everyMs: TIMEOUT_MS, signal: STOPPED }],
  }));
  await recorder.record(`${name}: limiter`, api.rateLimiter(host, fresh(), rate), () => ({ take: ['k', 1, LIMITS] }));
  await recorder.record(
    `${name}: election`,
    () => api.election(host, fresh()),
    () => ({ campaign: ['v', { signal: LIMITS.signal }], leader: [READING], watch: [{}] }),
  );
  await recorder.record(`${name}: queue`, api.queue(host, fresh()), () => ({
    add: ['job', LIMITS],
    process: [work, { concurrency: 1, signal: STOPPED }],
    retry: ['1'],
    remove: ['1'],
  }));
  await using config = await api.liveConfig(host, fresh(), { defaults: {} });
  await recorder.record(`${name}: config`, config, () => ({ update: [() => ({}), LIMITS] }));
}

async function recordAll(recorder: Recorder, api: Stage['api'], root: string): Promise<void> {
  const settings = { shards: 1, workers: 1, spinUs: 0, timeoutMs: TIMEOUT_MS };
  const [port] = await freePorts(1);
  await using cluster = await api.openCluster({ ...settings, durability: 'memory', replicas: 1 });
  await using node = await api.openNode({
    ...settings,
    ...{ id: 1, members: `1@127.0.0.1:${port}`, bootstrap: true, client: { listen: '127.0.0.1:0' } },
    ...{ directory: join(root, 'node'), machine: join(root, 'tickets.mjs') },
  });
  await node.ready(TIMEOUT_MS);
  await using client = api.openClient({ url: node.clientUrl as string, timeoutMs: TIMEOUT_MS });
  await recorder.record('cluster', cluster, callsWith(BYTES));
  await recorder.record('node', node, callsWith({}));
  await recorder.record('client', client, callsWith({}));
  await recorder.record('session', await cluster.session(), () => ({ propose: [BYTES, LIMITS] }));
  await recorder.record('machine session', await client.machineSession(), () => ({ propose: [1, {}, LIMITS] }));
  await recordLibrary(recorder, 'cluster', api, cluster as never);
  await recordLibrary(recorder, 'client', api, client);
  await recorder.record('synod', api, () => ({
    openClient: [{ url: node.clientUrl, timeoutMs: TIMEOUT_MS }],
    openNode: [{}],
    openPort: [{}],
    defineMachine: [{}],
    failedMessages: [node],
    registerMetrics: [{ registerMetric() {} }, node],
  }));
  const backup = join(root, 'backup');
  await cluster.backup(backup);
  await recorder.record('synod', api, () => ({ restore: [backup, join(root, fresh()), {}] }));
  await recorder.record('node', node, () => ({
    ready: [TIMEOUT_MS],
    changeMembers: [`1@127.0.0.1:${port}`, { timeout: TIMEOUT_MS }],
    transferLeadership: [0, 1, BYTES],
    snapshot: [0],
    inspect: [0, BYTES],
  }));
  await recorder.record('cluster', cluster, () => ({
    backup: [join(root, fresh()), { timeout: TIMEOUT_MS }],
    transferLeadership: [0, 0, BYTES],
    snapshot: [0],
    inspect: [0, 0, BYTES],
    setLink: [0, 0, true],
    terminateWorker: [0, 0],
  }));
}

export async function observeWrongArguments(checkout: string): Promise<Endings> {
  const api = (await loadRelease(checkout)) as Stage['api'];
  const root = mkdtempSync(join(tmpdir(), 'synod-arguments-'));
  const recorder = new Recorder();
  try {
    writeFileSync(join(root, 'tickets.mjs'), machineOf(checkout));
    await processWarningsOf(() => recordAll(recorder, api, root));
    return recorder.endings;
  } finally {
    rmSync(root, { recursive: true, force: true });
  }
}
