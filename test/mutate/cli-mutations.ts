/** Mutations of the command line: faults that a release has had, wrong exit codes, and checks that are skipped. */
import { type Mutation, m } from './mutation.ts';

export const CLI_MUTATIONS: readonly Mutation[] = [
  m(
    'cli/main',
    'LOADS_MACHINE.includes(args[0])',
    'false',
    "cli: a timer in a machine's module keeps the process alive",
    ['integration/cli/offline-machine.test'],
  ),
  m(
    'cli/commands/backup',
    "isReplayed && (isJson || file === '-')",
    'false',
    "cli: a machine's console output is written into the backup",
    ['integration/cli/offline-machine.test'],
  ),
  m(
    'cli/commands/recover',
    'tolerateCallbacks();',
    '',
    "cli: an error in a machine's deferred callback ends a recovery",
    ['integration/cli/offline-machine.test'],
  ),
  m(
    'cli/commands/recover',
    'startOf(directory, machine, node)',
    'startOf(directory, machine)',
    'cli: the start command after a recovery names node 1',
    ['integration/cli/commands/recover.test'],
  ),
  m(
    'cli/commands/status',
    'wait === undefined ? await whyNotReady(client) : undefined',
    'await whyNotReady(client)',
    'cli: status --wait --ready fails right after a successful wait',
    ['integration/cli/synod-node.test'],
  ),
  m(
    'cli/output/readiness',
    'if (unverified === undefined)',
    'if (true)',
    'cli: the status does not say why a copied directory waits',
    ['integration/nodes/copy-status.test'],
  ),
  m('cli/commands/kv', 'ifRevision !== undefined && ttl > 0', 'false', 'cli: a conditional put ignores its ttl', [
    'integration/cli/commands/kv.test',
  ]),
  m(
    'cli/commands/token',
    '!/^[A-Za-z][\\w.-]{0,99}$/.test(name)',
    'false',
    'cli: any text is accepted as the name of a token',
    ['integration/cli/commands/token.test'],
  ),
  m(
    'cli/tune/search',
    'dropOutlier([base, ...finalists]);',
    '',
    'cli: one outlier among the trials decides the advice of tune',
    ['unit/cli/tune/search.test'],
  ),
  m(
    'cli/args/exit-codes',
    "error.code === 'ERR_SYNOD_OUTCOME_UNKNOWN'",
    'false',
    'cli: an unknown outcome has the exit code of a failure',
    ['unit/cli/args/exit-codes.test'],
  ),
  m(
    'cli/args/exit-codes',
    'error.retryable ? EXIT_RETRY : EXIT_FAILED',
    'EXIT_RETRY',
    'cli: the exit code advises retrying after any error',
    ['unit/cli/args/exit-codes.test'],
  ),
  m(
    'cli/args/bytes-input',
    'word.length % 2 === 0 && ',
    '',
    'cli: the last digit of an odd hexadecimal value is dropped',
    ['unit/cli/args/bytes-input.test'],
  ),
  m('cli/args/parser', 'isList === true && previous !== undefined', 'false', 'cli: a repeated list is cut short', [
    'unit/cli/args/flags.test',
  ]),
  m('cli/load/free-space', 'free >= needed', 'true', 'cli: a benchmark starts although it would fill the disk', [
    'unit/cli/load/free-space.test',
  ]),
  m('cli/demo/verify', 'else if (lost > 0)', 'else if (false)', 'cli: the demo overlooks lost commands', [
    'unit/cli/demo/verify.test',
  ]),
  m(
    'cli/stop-signals',
    ' && now() - firstMs >= COPY_MS',
    '',
    'cli: a copy of the first signal interrupts a clean stop',
    ['unit/cli/stop-signals.test'],
  ),
];
