/** The watchdog's limit applies to each call of a machine, however many calls one iteration of the event loop makes. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { heartbeat } from '../../../../src/base/heartbeat.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import { AppliedMachine } from '../../../support/applied-machine.ts';

const test = suite('replica/apply/heartbeat');
const { beat } = heartbeat;
test.after(() => {
  heartbeat.beat = beat;
});

test('a heartbeat precedes each command of a batch and each query, and an empty batch has one too', () => {
  let events = '';
  const note = (event: string) => (): number => {
    events += event;
    return 0;
  };
  const replica = new AppliedMachine(defineMachine({ state: 'store', apply: note('c'), query: note('q') }));
  heartbeat.beat = note('.');
  replica.apply(...[1, 2, 3].map((command) => replica.protocol.encodeCommand('a', command)));
  replica.read('a');
  replica.read('a');
  replica.apply();
  assert.match(events, /^(\.+c){3}(\.+q){2}\.+$/);
});

test('a heartbeat precedes each timer of a batch', () => {
  let events = '';
  const replica = new AppliedMachine(
    defineMachine({
      state: 'store',
      apply: (_state, name: string, context) => context.setTimer(name, 10),
      onTimer() {
        events += 't';
      },
      query: () => 0,
    }),
  );
  for (const name of ['x', 'y', 'z']) replica.propose('a', name);
  heartbeat.beat = () => {
    events += '.';
  };
  replica.logTimeMs += 1000;
  replica.apply();
  assert.match(events, /^(\.+t){3}$/);
});

test.run();
