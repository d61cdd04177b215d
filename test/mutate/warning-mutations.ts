/** Mistakes that let input silence or forge a warning, or keep a server from stopping. */
import { type Mutation, m } from './mutation.ts';

const CONTEXT = 'machine/definition/call-context';
const MISTAKES = ['unit/machine/environment/mistakes'];

export const WARNING_MUTATIONS: readonly Mutation[] = [
  m(
    'base/warning-limit',
    'nowMs - seen.sinceMs >= this.#periodMs',
    'false',
    'warnings: a flood ends them permanently',
    ['unit/base/warning-limit'],
  ),
  m(CONTEXT, 'kindOfBug(text), source)', 'kindOfBug(text))', 'warnings: all handlers share one limit', MISTAKES),
  m(
    'machine/definition/handler-name',
    'kind.definition === definition',
    'true',
    'warnings: kinds share a limit',
    MISTAKES,
  ),
  m(CONTEXT, 'printable(text)', 'text', "warnings: a bug's message is not escaped", MISTAKES),
  m('machine/environment/mistakes', "stack.replace(message, '')", 'stack', 'warnings: a message adds frames', MISTAKES),
  m(
    'server/http/server',
    'if (!this.#server.listening)\n            response',
    'if (false) response',
    'http: a busy connection outlasts close',
    ['unit/server/http/closing'],
  ),
];
