/**
 * With `node --import` of this file, every store on the main thread has all its records on disk before each call. Under an
 * AppliedMachine, a call is also interrupted at its second read.
 */
import { KvSidecar } from '../../src/machine/hosting/sidecar.ts';
import { KvMachine } from '../../src/machine/kv/machine.ts';
import { AppliedMachine } from './applied-machine.ts';
import { beforeCalls, evictAll, KV_CALLS, treatRunsAsCalls } from './evicting.ts';
import { slowDisk } from './test-pager.ts';

AppliedMachine.defaults = slowDisk;
beforeCalls(KvMachine.prototype, KV_CALLS, evictAll);
beforeCalls(KvSidecar.prototype, ['apply', 'query', 'elapse', 'snapshot', 'beginBatch', 'beginRun'], (sidecar) => {
  if (sidecar.store instanceof KvMachine) evictAll(sidecar.store);
});
treatRunsAsCalls(KvSidecar.prototype);
