/** Mistakes in the store's raw memory and in its stored forms. A contract detects each of the first ones. */
import { type Mutation, m } from './mutation.ts';

const LOG = 'machine/kv/id-log';
const DUMP = 'machine/kv/dump';
const RESTORES = 'machine/kv/restored-partitions';
const MODELS = ['property/kv-structure'];
const ARENA = ['unit/machine/kv/arena'];
const FIXTURE = ['compatibility/stored-dump'];

export const STRUCTURE_MUTATIONS: readonly Mutation[] = [
  m(
    LOG,
    'this.#join(block, CHAIN, oldest, before);',
    'this.#join(block, CHAIN, oldest, oldest);',
    'a chain of ids is out of order (W21)',
    MODELS,
  ),
  m(LOG, 'this.#chains.replace(hash, block, next);', ';', 'a chain begins with a freed id (W22)', MODELS),
  m('machine/kv/arena', 'this.#map.set(reused, size, false);', '', 'reused memory stays marked as free (W23)', ARENA),
  m(
    'machine/kv/free-map',
    'findBit(marks, start, -1);',
    'findBit(marks, start + 5, -1);',
    'an extent covers a used block (W24)',
    MODELS,
  ),
  m(
    'machine/kv/timer-order',
    'store.keyLength(last)) < 0',
    'store.keyLength(last)) > 0',
    'a timer overtakes a due one (W25)',
    MODELS,
  ),
  m(RESTORES, '|| this.#find(key) !== 0', '', 'a piece that arrives twice counts twice (W26)', MODELS),
  m(
    RESTORES,
    'this.#remove(this.#find(partitionKey(RESERVED_LOADING, restore.tag)));',
    '',
    'an ended restore leaves a key (W27)',
    MODELS,
  ),
  m(DUMP, 'if (expires)', 'if (false)', 'the keys of a dump lose their TTLs', FIXTURE),
  m(DUMP, '(start + at) / LINE_WORDS', 'at / LINE_WORDS', 'the later pages of a dump are misread', FIXTURE),
  m(
    'machine/kv/image',
    'history?.bytes ?? NO_HISTORY',
    'history?.bytes ?? 0',
    'a snapshot upgrades the store of an old log',
    ['unit/machine/kv/first-version'],
  ),
  m('wire/kv/image-head', 'Math.min(head.historyBytes, 0)', '0', 'a backup upgrades the store of an old log', [
    'unit/backup/rewritten-image',
  ]),
  m(
    'machine/kv/records',
    'endsBy(logTimeMs, store.downMs)',
    'endsBy(logTimeMs, 0)',
    'a key stays stored after an outage',
    MODELS,
  ),
  m('machine/kv/records', 'this.isDue(logTimeMs) &&', 'this.dueMs() <= logTimeMs &&', 'each command boxes a number', [
    'workers/allocation',
  ]),
];
