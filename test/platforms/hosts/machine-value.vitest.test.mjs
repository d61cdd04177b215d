import { defineMachine } from 'synod';
import { expect, test } from 'vitest';
import { testMachineValue } from './machine-value.mjs';

const machine = defineMachine({ state: 'store', apply() {}, query() {} });
testMachineValue(test, expect, (open) => open({ machine }));
