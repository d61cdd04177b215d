/** A partitioned machine whose commands, messages and timers say what their handler does. */
import { combineMachines, defineMachine, refusal } from '../../../src/index.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: the machine has no types
type Any = any;

const namesOf = (state: Any): string[] => state.list('').map(({ key }: Any) => key);

function run(state: Any, { put = {}, fill = 0, timer, send, reply, job, refuse }: Any, context: Any): Any {
  for (const [name, value] of Object.entries(put)) state.put(name, value);
  for (let at = 0; at < fill; at++) state.put(`${at}`, at);
  if (timer) context.setTimer(...timer);
  if (send) context.send(send[0], send[2], { partition: send[1] });
  if (reply) context.send(context.sender, reply);
  if (job) context.enqueue('mail', job);
  if (refuse) throw refusal('REFUSED');
  return fill > 0 ? fill : namesOf(state);
}

const entity = defineMachine({
  state: 'store',
  apply: run,
  onTimer: (state, { value }, context) => void run(state, value, context),
  onReturn(state, { command, error }: Any) {
    if (command.isFinal) throw refusal('NOT_TAKEN');
    state.put('returned', error.code);
  },
  query: (state, query: Any): Any =>
    query === 'names' ? namesOf(state) : Object.fromEntries(state.list('').map(({ key, value }) => [key, value])),
  indexes: { byValue: { of: '*', by: (value: Any) => [`${value}`] } },
});

export const machine = combineMachines({
  name: 'tenants',
  version: 1,
  transactions: 'partitioned',
  kinds: { '': entity },
});
