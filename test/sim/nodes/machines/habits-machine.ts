/** The query of this module's URL selects the form and the version. With `earlier`, the machine lacks the rules of 0.15. */
import { RULES_14 } from '../../../../src/base/rules.ts';
import * as synod from '../../../../src/index.ts';
import { BorrowedSources } from '../../../../src/machine/environment/determinism.ts';
import type { Form } from '../../../support/habits-13.ts';
import { defineHabits } from '../../../support/habits-14.ts';

const query = new URL(import.meta.url).searchParams;
const machine = defineHabits(synod, query.get('form') as Form, Number(query.get('version')));

/** A simulated worker shares the test's thread, where `crypto` is guarded only for sources that can warn. */
function createMachine(options: unknown): object {
  const created = new BorrowedSources(undefined, () => {}).lendTo(() => machine.createMachine(options));
  return query.has('earlier') ? Object.assign(created, { latestLevel: RULES_14 }) : created;
}

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default { ...machine, createMachine };
