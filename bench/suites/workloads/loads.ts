/**
 * The workloads, which are the same for every backend: the mixes A to F of the YCSB benchmark with one value per record,
 * new keys that expire, a machine with ids, and jobs. The nth call of a load is decided by the seed alone.
 */
import { randomUUID } from 'node:crypto';
import { Prng } from '../../../src/base/prng.ts';
import { zipfian } from '../../loads/zipfian.ts';
import type { Call } from '../calls/load.ts';
import { textOf } from '../calls/setup.ts';
import { type Backend, COUNTER_DIGITS } from './backend.ts';

export interface Scale {
  keys: number;
  callers: number;
  seed: number;
}

/** Workloads that share a cluster and its data. */
export interface Group {
  /** The title of each case, by its name. */
  titles: Readonly<Record<string, string>>;
  valueBytes?: number;
  /** Opens and fills the service, and returns the call of each case. */
  open(backend: Backend, scale: Scale): Promise<Record<string, Call>>;
}

const RECORD_BYTES = 1000;
const SESSION_BYTES = 100;
const SESSION_MS = 3_600_000;
const SCAN_RECORDS_MAX = 100;
const FILL_CALLS = 1024;
/** A job that no worker has got after this long fails its case. */
const JOB_MS_MAX = 60_000;

/** A bijection of 32-bit numbers, so that neither frequent nor new records are neighbors in key order. */
const scattered = (n: number): number => Math.imul(n + 1, 0x9e3779b1) >>> 0;

/** Returns a key whose characters are in one piece, because V8 encodes a concatenation more slowly. */
const keyOf = (prefix: string, n: number): string => Buffer.from(`${prefix}${scattered(n)}`).toString();

async function openRecords(backend: Backend, { keys: count, seed }: Scale): Promise<Record<string, Call>> {
  const records = await backend.records();
  const value = Buffer.from('0'.repeat(COUNTER_DIGITS) + textOf(RECORD_BYTES - COUNTER_DIGITS)).toString();
  const keys = Array.from({ length: count }, (_, n) => keyOf('user', n));
  for (let n = 0; n < count; n += FILL_CALLS)
    await Promise.all(keys.slice(n, n + FILL_CALLS).map((key) => records.insert(key, value)));

  const rankAt = zipfian(count, new Prng(seed));
  const readKey = async (key: string): Promise<void> => {
    if ((await records.read(key))?.length !== RECORD_BYTES) throw new Error(`The record ${key} was not read back.`);
  };
  const read: Call = (n) => readKey(keys[rankAt(n)]);
  const write: Call = (n) => records.write(keys[rankAt(n)], value);
  const modify: Call = (n) => records.modify(keys[rankAt(n)]);
  const scan: Call = async (n) => {
    const found = await records.scan(keys[rankAt(n)], 1 + (scattered(n) % SCAN_RECORDS_MAX));
    if (found[0]?.length !== RECORD_BYTES) throw new Error(`The scan from ${keys[rankAt(n)]} found no record.`);
  };
  const insert: Call = (n) => records.insert(keyOf('user', count + n), value);
  // The new records of D sort before those that E scans, so Redis need not index them.
  const latest = [...keys];
  const append: Call = async (n) => {
    const key = keyOf('post', n);
    await records.write(key, value);
    latest.push(key);
  };
  const readLatest: Call = (n) => readKey(latest[latest.length - 1 - rankAt(n)]);
  const mix =
    (usual: Call, each: number, other: Call): Call =>
    (n) =>
      n % each === 0 ? other(n) : usual(n);
  return {
    ...{ 'ycsb-a': mix(read, 2, write), 'ycsb-b': mix(read, 20, write), 'ycsb-c': read },
    ...{ 'ycsb-d': mix(readLatest, 20, append), 'ycsb-e': mix(scan, 20, insert), 'ycsb-f': mix(read, 2, modify) },
  };
}

async function openSessions(backend: Backend): Promise<Record<string, Call>> {
  const [sessions, value] = [await backend.sessions(), textOf(SESSION_BYTES)];
  return { 'new-keys-ttl': () => sessions.write(`session/${randomUUID()}`, value, SESSION_MS) };
}

async function openWallets(backend: Backend, { keys, seed }: Scale): Promise<Record<string, Call>> {
  const wallets = await backend.wallets();
  const names = Array.from({ length: keys }, (_, n) => keyOf('wallet', n));
  const rankAt = zipfian(keys, new Prng(seed));
  return { 'wallet-ids': (n) => wallets.deposit(names[rankAt(n)], randomUUID()) };
}

/** A call adds a job, and ends when a worker has got it. */
async function openJobs(backend: Backend, { callers }: Scale): Promise<Record<string, Call>> {
  const waiting = new Map<number, () => void>();
  const jobs = await backend.jobs((job) => waiting.get(job)?.(), callers);
  const call: Call = async (n) => {
    let timer: NodeJS.Timeout | undefined;
    const taken = new Promise<void>((resolve, reject) => {
      waiting.set(n, resolve);
      timer = setTimeout(() => reject(new Error(`No worker got job ${n} within ${JOB_MS_MAX} ms.`)), JOB_MS_MAX);
    });
    try {
      await Promise.all([taken, jobs.add(n)]);
    } finally {
      clearTimeout(timer);
      waiting.delete(n);
    }
  };
  return { jobs: call };
}

export const GROUPS: readonly Group[] = [
  {
    // The mixes that add records are last, so that the others run on the same number of them.
    titles: {
      'ycsb-a': 'YCSB A: half reads, half writes',
      'ycsb-b': 'YCSB B: 95 % reads, 5 % writes',
      'ycsb-c': 'YCSB C: only reads',
      'ycsb-f': 'YCSB F: half reads, half read-modify-writes',
      'ycsb-d': 'YCSB D: 95 % reads of recent records, 5 % inserts',
      'ycsb-e': `YCSB E: 95 % scans of up to ${SCAN_RECORDS_MAX} records, 5 % inserts`,
    },
    valueBytes: RECORD_BYTES,
    open: openRecords,
  },
  { titles: { 'new-keys-ttl': 'new keys with a TTL' }, valueBytes: SESSION_BYTES, open: openSessions },
  { titles: { 'wallet-ids': 'a store-backed machine, with ids' }, open: openWallets },
  { titles: { jobs: 'adding and processing a job' }, open: openJobs },
];
