/** The kinds that the partitioned ledger (ledger-machine.ts) has for its tenants. `tenant-model.ts` predicts them. */

import { localKeyOf, partitionOf } from '../../../../src/api/partitions.ts';
import type { CommandContext } from '../../../../src/index.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import { refusal } from '../../../../src/machine/definition/refusal.ts';
import type { StoreState } from '../../../../src/machine/definition/store-state.ts';
import { work } from '../harness/work.ts';
import {
  COUNT_MIN,
  eventOf,
  ITEMS,
  type Item,
  type Journal,
  type Order,
  PARTITIONS,
  type Question,
  type Receipt,
} from './tenants.ts';

type Command = Order | { type: 'receive'; amount: number; event: string; from: number; isRefused: boolean };
type Step = (state: StoreState, context: { key: string; partition?: string; version: number }) => void;

const record = ({ call }: CommandContext, event?: string): Journal => call('journal', event ?? null);

function change(state: StoreState, amount: number, note: string): number {
  const count = (state.get<Item>('item')?.count ?? 0) + amount;
  if (count === 0) state.delete('item');
  else state.put('item', { count, note });
  return count;
}

function applyToItem(state: StoreState, command: Command, context: CommandContext): Receipt | undefined {
  const { key, sender = 'a caller', partition = '' } = context;
  if (command.type === 'receive') {
    record(context, `${command.event}<${command.from}`);
    change(state, command.amount, sender);
    if (command.isRefused) throw refusal('REFUSED');
    return undefined;
  }
  const { number, amount } = command;
  if (number !== undefined) work.run();
  const event = eventOf(number ?? 0, key);
  const journal = number === undefined ? undefined : record(context, event);
  if (command.type === 'move') context.call(command.to, { type: 'add', amount });
  if (command.type === 'later') context.setTimer(`${number}`, command.ms, { event, amount, to: command.to });
  if (command.type === 'ship') {
    const { to, isRefused } = command;
    const receive = { type: 'receive', amount, event, from: PARTITIONS.indexOf(partition), isRefused };
    context.send(localKeyOf(to), receive, { partition: partitionOf(to).slice(1, -1) || partition });
  }
  const count = change(state, command.type === 'add' ? amount : -amount, sender);
  if (count < COUNT_MIN) throw refusal('EMPTY', record(context));
  return { journal, count };
}

export function tenantKinds(version: number) {
  const atEachVersion = (step: Step) =>
    Object.fromEntries(Array.from({ length: version - 1 }, (_, at) => [at + 2, step]));

  const item = defineMachine({
    state: 'store',
    apply: applyToItem,
    onTimer(_state, timer, context) {
      const { event, amount, to } = timer.value as { event: string; amount: number; to: string };
      record(context, `${event}!`);
      context.call(to, { type: 'add', amount });
    },
    onReturn(state, { to, command }, context) {
      const { event, amount } = command as Command & { event: string };
      record(context, `${event}>`);
      change(state, amount, to);
    },
    query: (state) => state.get('item') ?? null,
    migrations: atEachVersion((state, { key, partition, version }) => {
      if (state.get('item') !== undefined) change(state, version, `${key} of ${partition}`);
    }),
    indexes: { byCount: { of: 'item', by: ({ count }: Item, { key }) => [count, ITEMS.indexOf(key)] } },
  });

  const journal = defineMachine({
    state: 'store',
    apply(state, event: string | null, { version }): Journal {
      if (event !== null) state.put('events', `${state.get('events') ?? `v${version}`} ${event}`);
      return { events: state.get('events') as string, version };
    },
    query: (state, _query, { version }): Journal => ({ events: state.get('events') ?? '', version }),
    migrations: atEachVersion((state, { version }) => state.put('events', `${state.get('events')} v${version}`)),
  });

  const report = defineMachine({
    state: 'store',
    apply: {},
    query(_state, question: Question, { read, index }) {
      if (!('page' in question)) return read((question as { read: string }).read, null);
      const { from, offset, reverse } = question.page;
      const first = index('byCount').list([], { from, offset, reverse, limit: 1 });
      const rest = first.flatMap(({ cursor }) => index('byCount').list([], { from, reverse, after: cursor }));
      return [index('byCount').count([], { from }), [...first, ...rest].map(({ key, value }) => [key, value])];
    },
  });

  return { 'item:': item, journal, report };
}
