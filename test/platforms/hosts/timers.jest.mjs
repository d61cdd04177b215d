import { expect, jest, test } from '@jest/globals';
import { testFakeTimers } from './timers.mjs';

testFakeTimers(test, expect, jest);
