/** Mistakes in the handling of declarations that cannot take effect. */
import { type Mutation, m } from './mutation.ts';

export const DEFINITION_MUTATIONS: readonly Mutation[] = [
  m('machine/indexes/declarations', 'until === undefined', 'true', 'kinds: an ended kind keeps an empty index', [
    'unit/machine/combine-machines',
  ]),
  m(
    'machine/definition/check-definition',
    'yield* unknownOptions(definition);',
    '',
    'definition: an unknown option is ignored',
    ['unit/machine/check-definition'],
  ),
];
