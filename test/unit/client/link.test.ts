/** How a connection judges silence. The test plays the node, in virtual time. */
import { EventEmitter } from 'node:events';
import type { Socket } from 'node:net';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { RespLink } from '../../../src/client/link.ts';
import { PENDING_RECORDS_MAX, pushHead } from '../../../src/wire/resp-runs.ts';
import { VirtualTimers } from '../../support/virtual-timers.ts';

const test = suite('client/link');
const NEVER = new AbortController().signal;

/** `isReachable` says whether a new connection gets an answer. */
function openLink(isReachable: boolean) {
  const requests: string[] = [];
  const self = (): unknown => socket;
  let corked: string[] | undefined;
  const write = (bytes: Buffer | string): number => (corked ?? requests).push(String(bytes));
  const cork = (): void => {
    corked = [];
  };
  const uncork = (): void => {
    requests.push(corked?.join('') ?? '');
    corked = undefined;
  };
  const socket = Object.assign(new EventEmitter(), { unref: self, setNoDelay: self, setTimeout: self, destroy: self });
  const link = new RespLink(
    Object.assign(socket, { write, cork, uncork }) as unknown as Socket,
    'node',
    async () => isReachable,
  );
  const answer = (tag: number): boolean => socket.emit('data', Buffer.from(`${pushHead('hello', tag, 2)}{}\r\n`));
  const answerPing = (): boolean => answer(requests.findLastIndex((text) => text.includes('HELLO')) + 1);
  /** Returns a function that gives the state of the request. */
  const track = (request: Promise<unknown>): (() => string) => {
    let state = 'pending';
    void request
      .then(
        () => 'done',
        ({ code }) => code,
      )
      .then((end) => {
        state = end;
      });
    return () => state;
  };
  const send = (kind: 'read' | 'idempotent' | 'write', payloads = [new Uint8Array(1)], signal = NEVER) =>
    track(link.run(0, kind === 'read' ? 'linearizable' : 'write', kind, 0, payloads, signal));
  return { link, answer, answerPing, send, track };
}

test('a silent connection is closed if a new one is answered, but later if a command cannot be repeated', async () => {
  using time = new VirtualTimers();
  const [read, repeatable, once] = (['read', 'idempotent', 'write'] as const).map((kind) => openLink(true).send(kind));
  await time.pass(2000);
  assert.equal([read(), repeatable(), once()], ['pending', 'pending', 'pending']);
  await time.pass(1000);
  assert.equal([read(), repeatable(), once()], ['ERR_SYNOD_UNREACHABLE', 'ERR_SYNOD_OUTCOME_UNKNOWN', 'pending']);
  await time.pass(2500);
  assert.equal([once(), time.count], ['ERR_SYNOD_OUTCOME_UNKNOWN', 0]);
});

test('a dead connection is found although its only request was aborted', async () => {
  using time = new VirtualTimers();
  const { link, send } = openLink(true);
  const controller = new AbortController();
  send('read', undefined, controller.signal);
  controller.abort();
  await time.pass(3000);
  assert.not.ok(link.isUsable);
});

test('the connection to a paused node is kept, but not for ever', async () => {
  using time = new VirtualTimers();
  const [resumed, gone] = [openLink(false), openLink(false)];
  const states = [resumed.send('write'), gone.send('write')];
  await time.pass(25_000);
  resumed.answer(1);
  await time.pass(6000);
  assert.equal([states[0](), states[1]()], ['done', 'ERR_SYNOD_OUTCOME_UNKNOWN']);
});

test('a slow command keeps its connection while pings are answered, and an idle connection needs no timer', async () => {
  using time = new VirtualTimers();
  const { answer, answerPing, send } = openLink(true);
  const state = send('write');
  for (let second = 0; second < 40; second++) {
    await time.pass(1000);
    answerPing();
  }
  answer(1);
  await time.pass(1000);
  assert.equal([state(), time.count], ['done', 0]);
});

test('a ping that waits behind a large upload or a full node does not count as silence', async () => {
  using time = new VirtualTimers();
  const loads = [[new Uint8Array(1 << 20)], new Array(PENDING_RECORDS_MAX).fill(new Uint8Array(0))];
  const states = loads.map((payloads) => openLink(true).send('idempotent', payloads));
  await time.pass(25_000);
  assert.equal([states[0](), states[1]()], ['pending', 'pending']);
});

test('a large request excuses silence only until its call has ended', async () => {
  using time = new VirtualTimers();
  const { link, send } = openLink(true);
  const controller = new AbortController();
  send('idempotent', [new Uint8Array(1 << 20)], controller.signal);
  await time.pass(10_000);
  controller.abort();
  await time.pass(1000);
  assert.not.ok(link.isUsable);
});

test('a client whose thread was blocked reads the waiting reply, and keeps its watch', async () => {
  using time = new VirtualTimers();
  const { link, answer, send, track } = openLink(true);
  const states = [send('write'), track(link.watch(0, 0, NEVER))];
  time.block(60_000);
  answer(1);
  await time.pass(0);
  assert.equal([states[0](), states[1](), link.isUsable], ['done', 'pending', true]);
  await time.pass(1000);
  assert.is(states[1](), 'ERR_SYNOD_UNREACHABLE', 'a watch leaves a node that answers no ping');
});

test('a connection is in doubt after an idle time or a suspension, until it is heard', async () => {
  using time = new VirtualTimers();
  const { link, answer } = openLink(true);
  await time.pass(4000);
  assert.not.ok(link.isInDoubt);
  await time.pass(2000);
  assert.ok(link.isInDoubt);
  answer(1);
  assert.not.ok(link.isInDoubt);
  time.wallOffsetMs += 22_000;
  assert.ok(link.isInDoubt);
});

test.run();
