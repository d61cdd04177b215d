/** Mistakes in moving records between the memory and the disk. */
import { type Mutation, m } from './mutation.ts';

const LEAVES = 'machine/paging/cold-leaves';
const EVICTION = 'machine/paging/leaf-eviction';
const SWEEP = 'machine/paging/store-sweep';
const FILE = 'machine/paging/run-file';
const ATTEMPTS = 'machine/paging/attempts';
const INDEX = 'machine/kv/ordered-index';
const PAGED = 'replica/apply/paged-calls';
const BUDGET = ['unit/machine/paging/budget'];
const PAGER = ['unit/machine/paging/pager'];
const CALLS = ['unit/machine/paging/attempts'];

export const PAGING_MUTATIONS: readonly Mutation[] = [
  m(EVICTION, 'page[first - 1] = this.#count;', '', "paging: a mark lies outside a leaf's sorted part", PAGER),
  m(
    'machine/kv/hash-table',
    'this.slots.unlink(hash, block);\n        this.release(block);\n        return hash;',
    'return hash;',
    'paging: a record is a block and a mark',
    PAGER,
  ),
  m('machine/kv/hash-table', '!this.#hasKey(block, padded, 0, length)', 'false', 'paging: a mark is trusted', PAGER),
  m(
    INDEX,
    'this.#loseRun(leaf);\n        const page',
    ';\n        const page',
    'paging: two leaves share a run',
    PAGER,
  ),
  m('machine/paging/pager', '!this.call.isRunning', 'true', 'paging: records leave during a call', PAGER),
  m(LEAVES, '!this.#isViewing || (', '(', 'paging: a command changes a viewed block', PAGER),
  m(LEAVES, 'this.window?.suspend()', 'false', 'paging: another thread misses a load', PAGER),
  m(SWEEP, 'store.beginPaging();', 'store.arena.fixFirstPage();', 'paging: a lookup misses cold records', PAGER),
  m(INDEX, 'hasMarks: this.hasMarks', 'hasMarks: false', 'paging: another thread takes a cold key for absent', PAGER),
  m(FILE, ' | 0) !== checksum', ' | 0) === null', 'paging: a damaged run is used', PAGER),
  m(FILE, '.call(ScratchFailure, value)', '.call(SynodError, value)', 'paging: any error is a failed read', PAGER),
  m(
    'replica/worker/scheduler',
    'group.driver.applier.paged?.pager.check();',
    '',
    'paging: a failed read stops a shard',
    ['sim/nodes/load/cold-records'],
  ),
  m(EVICTION, 'unit === NO_ROOM', 'false', 'paging: a failed write loses its records', PAGER),
  m('machine/paging/pager', 'throw this.file.failure;', ';', 'paging: a handler hides a failed read', PAGER),
  m(ATTEMPTS, 'waitedMs <= this.waitMs', 'true', 'paging: a command is never interrupted', CALLS),
  m(
    'machine/store-backed/store-machine',
    'call?.isInterrupted !== true',
    'true',
    'paging: an interrupted attempt is committed',
    CALLS,
  ),
  m(SWEEP, '!this.#isHeld() && ', '', "paging: a repeated command's records leave again", CALLS),
  m('machine/hosting/request-records', ' && isFirst && ', ' && ', 'paging: a repeated request is a late copy', CALLS),
  m(
    'machine/hosting/sidecar',
    '|| !this.#preload(command))',
    '|| (this.#unpacking = undefined) || !this.#preload(command))',
    'paging: a repeated command of the store unpacks a restore again',
    CALLS,
  ),
  m(
    'machine/kv/dropped-partitions',
    'this.weighsValues ? ',
    'false ? ',
    'paging: a step of a drop loads 2,000 large values',
    CALLS,
  ),
  m('machine/kv/machine', 'rules >= WEIGHED_SWEEPS_FROM', 'true', 'paging: an old log replays with other steps', CALLS),
  m('machine/kv/image', '!this.#isPaused)', 'true)', 'paging: a paused snapshot loses records', CALLS),
  m(PAGED, 'this.#hasLoaded || ', '', 'paging: queries load faster than records leave', BUDGET),
  m(PAGED, 'pager.call.hasRival(caller)', 'false', 'paging: all wide calls hold their records at once', BUDGET),
  m(LEAVES, 'this.#attempts.forbid();', ';', 'paging: a scan is interrupted for ever', BUDGET),
  m('machine/paging/pager', 'this.nowMs() >= ms[1]', 'false', 'paging: commands wait for a vain pass', BUDGET),
  m(SWEEP, 'this.#file.isFull ? ', 'false ? ', 'paging: a full file keeps deleted records', BUDGET),
  m(SWEEP, 'store.arena.discardEmptyPages();', '', 'paging: free pages stay', PAGER),
  m(
    EVICTION,
    'isChanged ||= !isCopy;',
    'isChanged = true;',
    'paging: records that were only read are written again',
    PAGER,
  ),
];
