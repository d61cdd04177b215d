import { EventEmitter } from 'node:events';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { engineCallback, isEngineFailure, ownEvents } from '../../../src/base/engine-failure.ts';

const test = suite('base/engine-failure');

const raise = (thrown: unknown): never => {
  throw thrown;
};

test('only what a wrapped callback or a listener of an owned emitter throws is a failure of the engine', () => {
  const [owned, other] = [new EventEmitter().on('data', raise), new EventEmitter().on('data', raise)];
  ownEvents(owned);
  assert.throws(() => owned.emit('data', new Error()), isEngineFailure);
  assert.throws(() => engineCallback(raise)('no object'), isEngineFailure);
  assert.throws(
    () => other.emit('data', new Error()),
    (error: unknown) => !isEngineFailure(error),
  );
  assert.not(isEngineFailure(undefined));
});

test('a wrapped callback keeps its arguments and its result', () => {
  assert.equal(engineCallback((a: number, b: number, c: number) => [a, b, c])(1, 2, 3), [1, 2, 3]);
});

test.run();
