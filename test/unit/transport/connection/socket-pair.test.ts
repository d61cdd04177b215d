/** Two lines of one link number make a connection; any other mixture does not. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SocketPair } from '../../../../src/transport/connection/socket-pair.ts';
import { duplexPair, lineOver } from '../../../support/duplex-pair.ts';

const test = suite('transport/connection/socket-pair');
const line = () => lineOver(duplexPair()[0]);

test('the two sockets of a link complete a pair, in either order', () => {
  const pair = new SocketPair();
  const [bulk, control] = [line(), line()];
  assert.is(pair.add(control, 1, 7, 0), undefined);
  assert.equal(pair.add(bulk, 0, 7, 0), [bulk, control]);
  assert.is(pair.add(line(), 0, 7, 0), undefined, 'used up');
});

test('a socket of a newer link replaces the waiting socket', () => {
  const pair = new SocketPair();
  const old = line();
  pair.add(old, 0, 7, 0);
  const [bulk, control] = [line(), line()];
  assert.is(pair.add(control, 1, 8, 0), undefined);
  assert.ok(old.stream.destroyed);
  assert.equal(pair.add(bulk, 0, 8, 0), [bulk, control]);
});

test('a second socket for the same stream restarts the pairing', () => {
  const pair = new SocketPair();
  const first = line();
  pair.add(first, 0, 7, 0);
  assert.is(pair.add(line(), 0, 7, 0), undefined);
  assert.ok(first.stream.destroyed);
});

test('a socket expires if its partner does not arrive', () => {
  const pair = new SocketPair();
  const half = line();
  pair.add(half, 1, 7, 1000);
  assert.not.ok(pair.expire(1000));
  assert.ok(pair.expire(1001));
  assert.ok(half.stream.destroyed);
  assert.not.ok(pair.expire(9999));
});

test('a socket that was closed meanwhile does not complete a pair', () => {
  const pair = new SocketPair();
  const half = line();
  pair.add(half, 0, 7, 0);
  half.stream.destroy();
  const late = line();
  assert.is(pair.add(late, 1, 7, 0), undefined);
  assert.ok(late.stream.destroyed);
});

test.run();
