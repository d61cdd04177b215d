import { expect, test } from '@jest/globals';
import { defineMachine } from 'synod';
import { testMachineValue } from './machine-value.mjs';

const machine = defineMachine({ state: 'store', apply() {}, query() {} });
testMachineValue(test, expect, (open) => open({ machine }));
