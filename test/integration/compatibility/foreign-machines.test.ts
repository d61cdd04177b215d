/** Keeps the programs working with which `npm run verify -- compare` crosses this release and an earlier one. */
import { suite } from 'uvu';
import { THIS_CHECKOUT } from './concurrent-stage.ts';
import { FOREIGN_PROGRAMS, runForeignMachine } from './foreign-machines.ts';

const test = suite('compatibility/foreign-machines');

for (const program of FOREIGN_PROGRAMS)
  test(`${program} gives the expected results`, () => runForeignMachine(program, THIS_CHECKOUT, THIS_CHECKOUT));

test.run();
