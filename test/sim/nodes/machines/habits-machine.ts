/** The query of this module's URL selects the form and the version. With `earlier`, the machine lacks the rules of 0.13. */
import * as synod from '../../../../src/index.ts';
import { defineHabits, type Form } from '../../../support/habits.ts';

const query = new URL(import.meta.url).searchParams;
const machine = defineHabits(synod, query.get('form') as Form, Number(query.get('version')));
const createMachine = (options: unknown) => Object.assign(machine.createMachine(options), { latestLevel: undefined });

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default query.has('earlier') ? { ...machine, createMachine } : machine;
