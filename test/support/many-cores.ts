/**
 * A preload that makes a process report 16 cores and no CPU limit, so that tests see the defaults of a larger host,
 * such as several workers per replica. `npm run verify -- cores` passes it to every process through NODE_OPTIONS.
 */
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import os from 'node:os';

const CORES = 16;
const CPU_LIMIT = /^\/sys\/fs\/cgroup\/.*cpu\.(?:max|cfs_quota_us)$/;

const read = fs.readFileSync as (...args: unknown[]) => unknown;
Object.assign(os, { availableParallelism: () => CORES });
Object.assign(fs, {
  readFileSync: (path: unknown, ...rest: unknown[]) =>
    typeof path === 'string' && CPU_LIMIT.test(path) ? '' : read(path, ...rest),
});
syncBuiltinESMExports();
