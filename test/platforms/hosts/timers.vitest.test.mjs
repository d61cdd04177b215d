import { expect, test, vi } from 'vitest';
import { testFakeTimers } from './timers.mjs';

testFakeTimers(test, expect, vi);
