import { jest, test } from '@jest/globals';
import { callEmbedded, callRemote } from './calls.mjs';

test('every kind of call works if the timers are faked after Synod is imported', async () => {
  jest.useFakeTimers();
  await callEmbedded();
  await callRemote();
}, 60_000);
