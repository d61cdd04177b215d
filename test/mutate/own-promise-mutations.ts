/** Mistakes that let a promise commit half a command, or give replicas different verdicts on one. */
import { type Mutation, m } from './mutation.ts';

const OWN = 'machine/environment/own-promises';
const CODE = 'machine/environment/own-code';
const WATCH = 'machine/environment/promise-watch';
const UNIT = ['unit/machine/environment/own-promises'];

export const OWN_PROMISE_MUTATIONS: readonly Mutation[] = [
  m(OWN, 'rules >= OWN_PROMISES_FROM', 'true', 'own promises: old commands replay as bugs', UNIT),
  m(OWN, 'isChained ? 1 : 2', '2', "own promises: a logger's catch fails a command", UNIT),
  m(OWN, 'isChained ? 1 : 2', '1', "own promises: a library's async function commits half", UNIT),
  m(OWN, '&& !isFollower(functionName)', '', 'own promises: a replay changes later verdicts', UNIT),
  m(OWN, "&& scriptName !== 'node:internal/promise_hooks'", '', 'own promises: another hook hides them', UNIT),
  m(CODE, ".replaceAll('\\\\', '/')", '', 'own promises: on Windows, libraries are own code', UNIT),
  m(CODE, '[machine, ...kinds]', '[machine]', "own promises: a kind's package is a library", UNIT),
  m(WATCH, 'void ignoreRejection(promise);', ';', "own promises: a failed call ends a test's process", UNIT),
  m(
    'machine/definition/value-machine',
    'Math.max(query.rules, UNHANDLED_REJECTIONS_FROM)',
    'LATEST_LEVEL',
    'own promises: queries fail during an upgrade',
    UNIT,
  ),
  m(
    'store/value-fields',
    'if (value === undefined)',
    'if (value === undefined && stored !== undefined)',
    'update creates a key with the value undefined',
    ['unit/store/update'],
  ),
];
