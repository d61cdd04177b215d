/** `simulate` begins each run with the initial commands, and does not pass if it has tested nothing. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { defineMachine, refusal } from '../../../src/index.ts';
import { type Random, simulate } from '../../../src/testing/index.ts';

const test = suite('testing/simulate-initial');

type Command = { type: 'open' } | { type: 'credit' } | { type: 'pay'; to: string };

const bank = (fee: number) =>
  defineMachine<Command, null, undefined>({
    state: 'store',
    apply(state, command, context) {
      const balance = state.get<number>('balance');
      if ((command.type === 'open') !== (balance === undefined))
        throw refusal('NO', `Cannot ${command.type} this account.`);
      state.put('balance', (balance ?? 100) + { open: 0, credit: 1, pay: -1 - fee }[command.type]);
      if (command.type === 'pay') context.send(command.to, { type: 'credit' });
      return undefined;
    },
    query: () => undefined,
  });

const NAMES = ['ann', 'bob', 'cy'];
const OPEN = NAMES.map((name): [string, Command] => [name, { type: 'open' }]);
const options = {
  seeds: 5,
  call: ({ pick }: Random): [string, Command] => [pick(NAMES), { type: 'pay', to: pick(NAMES) }],
  settled: (states: () => ReadonlyMap<string, { get(name: string): unknown }>) =>
    [...states().values()].reduce((sum, state) => sum + Number(state.get('balance')), 0) === 300,
};
const outcomeOf = (run: Promise<unknown>): Promise<string> => run.then(() => 'it passed', String);

test('commands that need data run after the initial ones, and the rules hold only from then on', async () => {
  const { commands, rejected } = await simulate(bank(0), { ...options, initial: OPEN });
  assert.equal([commands > 0, rejected], [true, 0]);
});

test('a failing run keeps its initial commands while it is shortened', async () => {
  assert.match(
    await outcomeOf(simulate(bank(1), { ...options, initial: OPEN })),
    /settled returned false\.\nafter the initial commands and\n {2}\["\w+",{"type":"pay","to":"\w+"}\]\nRepeat/,
  );
});

test('a simulation in which every command is refused fails, and names the refusal and the remedy', async () => {
  const outcome = await outcomeOf(simulate(bank(0), { seeds: 3, call: options.call }));
  assert.match(outcome, /refused all \d+ commands.*option initial.*Cannot pay this account/);
});

test('an initial command that is refused or malformed fails at once', async () => {
  const withInitial = (initial: unknown) => outcomeOf(simulate(bank(0), { ...options, initial: initial as never }));
  assert.match(
    await withInitial([...OPEN, OPEN[1]]),
    /initial command \["bob",{"type":"open"}\] was refused: Cannot open/,
  );
  assert.match(await withInitial([{ type: 'open' }]), /initial must list \[key, command\]/);
  assert.match(await withInitial('open'), /Invalid initial/);
});

test('with command, the initial commands go to its key, and there may be many', async () => {
  let highest = 0;
  const invariant = (state: { get(name: string): unknown }) => {
    highest = Math.max(highest, Number(state.get('balance')));
    return Number(state.get('balance')) > 1100;
  };
  const initial: Command[] = [{ type: 'open' }, ...Array(1000).fill({ type: 'credit' })];
  const { commands } = await simulate(bank(0), {
    seeds: 1,
    initial,
    command: (): Command => ({ type: 'credit' }),
    invariant,
  });
  assert.is(highest, 1100 + commands);
});

test.run();
