/** Mistakes in the runs of a user's machine, and in its encoding. */
import { type Mutation, m } from './mutation.ts';

const RUN = 'machine/kv/command-run';
const NATIVE = 'machine/native-machine';
const PROPERTY = ['property/command-run'];

export const RUN_MUTATIONS: readonly Mutation[] = [
  m(
    RUN,
    'words[cell + VALUE_AT] = valueAt;',
    '',
    'run: a command reads the value from before the last write',
    PROPERTY,
  ),
  m(RUN, 'words[route] = this.#pendingTo;', '', 'run: a rare name is read before its pending write', PROPERTY),
  m(RUN, '>= MISSING ? cell : 0', '>= -2 ? cell : 0', 'run: a value that was not read ahead is used', PROPERTY),
  m(RUN, 'return this.#seek(bytes, ID_AT, at);', 'return true;', 'run: a repeated id is applied again', PROPERTY),
  m(
    NATIVE,
    'applyPort(request, reply) {',
    'applyPort(request, reply) { this.#run = undefined;',
    'run: a timer overtakes pending writes',
    PROPERTY,
  ),
  m(
    NATIVE,
    'applyBatch(batch, replies) {',
    'applyBatch(batch, replies) { this.#run = undefined;',
    'run: a kv command overtakes pending writes',
    PROPERTY,
  ),
  m(
    'replica/apply/applier',
    'this.#machine.endRun?.();',
    'if (this.#next === this.#batch.count) this.#machine.endRun?.();',
    'run: a paused slot keeps its pending writes',
    PROPERTY,
  ),
  m('client/machine-call', 'protocol.valueAt(bytes)', '0', 'run: the fingerprint covers the routing key', [
    'unit/client/machine-call',
  ]),
  m(
    'api/codecs/small-json',
    '(end > TINY_JSON_BYTES || !isAscii)',
    'false',
    'run: a longer value is no longer checked for losses',
    ['unit/api/codecs/small-json'],
  ),
];
