/** Mistakes in the handling of declarations that cannot take effect. */
import { type Mutation, m } from './mutation.ts';

export const DEFINITION_MUTATIONS: readonly Mutation[] = [
  m('machine/indexes/declarations', 'until === undefined', 'true', 'kinds: an ended kind keeps an empty index', [
    'unit/machine/combine-machines',
  ]),
  m(
    'coordinator/rollout/machine-deployment',
    'definitionWarnings(machine.definition)',
    '[]',
    'definition: an ignored option gets no warning',
    ['unit/coordinator/rollout/kind-changes'],
  ),
];
