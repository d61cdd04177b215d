/** Mistakes in storing the replies of a group of commands together. */
import { type Mutation, m } from './mutation.ts';

const COLLECTOR = 'replica/apply/reply-collector';
const TESTS = ['unit/replica/apply/reply-collector'];

export const REPLY_COLLECTOR_MUTATIONS: readonly Mutation[] = [
  m(COLLECTOR, 'place !== this.#place || ', '', "collector: a session gets another's replies", TESTS),
  m(COLLECTOR, ' || size > REPLY_WORDS_MAX', '', 'collector: a long reply overtakes short ones', TESTS),
  m('replica/apply/applier', 'this.#replies.flush();', '', "collector: a group's replies are not stored", [
    'unit/replica/apply/applier',
  ]),
];
