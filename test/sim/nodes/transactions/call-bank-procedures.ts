/** How the tellers use call-bank-machine.ts: each transfer is a random tree of calls. */
import { deepEqual, equal } from 'node:assert';
import type { Prng } from '../../../../src/base/prng.ts';
import type { Operator } from '../harness/operator.ts';
import type { Order, Receipt, Refusal, Step } from '../machines/call-bank-machine.ts';
import { ACCOUNTS, type Account } from './atomic-history.ts';
import type { Procedures } from './atomic-tellers.ts';

/** The leg of a booking that is no part of its transfer. */
const DECOY = -1;

export function checkTotal(accounts: readonly Account[]): void {
  const total = accounts.reduce((sum, { balance }) => sum + balance, 0);
  equal(total, 0, `the total of ${JSON.stringify(accounts)} is ${total}`);
}

/** A desk that credits one account and then overdraws another. Its caller catches that, so no trace may remain. */
function drawDecoy(call: number, prng: Prng): Step {
  const steps = [7, -1e6].map((amount) => ({
    leg: DECOY,
    account: prng.pick(ACCOUNTS),
    booking: { call, amount, ms: 0 },
  }));
  return { desk: 'desk:decoy', order: { steps, catches: true } };
}

/** Returns an order for the desk at `depth`, which takes the first steps itself and passes the others on. */
function drawOrder(steps: readonly Step[], depth: number, prng: Prng): Order {
  const own = prng.range(1, steps.length + 1);
  const rest =
    own < steps.length ? [{ desk: `desk:${depth + 1}`, order: drawOrder(steps.slice(own), depth + 1, prng) }] : [];
  return { steps: [...steps.slice(0, own), ...rest] };
}

/** The tellers expect the refusal of `proposeAtomic`, with one entry for each leg. */
const toError = ({ leg, found }: Refusal): Error =>
  Object.assign(new Error('No funds.'), { machineCode: 'FUNDS', entry: leg, machineData: found });

export const callProcedures = (operator: Operator): Procedures => ({
  depositShare: 0,

  prepare(entries, prng) {
    const steps = entries.flatMap(([account, booking], leg): Step[] => [
      { leg, account, booking },
      ...(prng.chance(0.2) ? [drawDecoy(booking.call, prng)] : []),
    ]);
    const form = prng.pick(['command', 'catching command', 'transaction']);
    const cut = prng.range(1, steps.length);
    const parts = form === 'transaction' ? [steps.slice(0, cut), steps.slice(cut)] : [steps];
    const orders = parts.map(
      (part): Order =>
        form === 'catching command'
          ? { steps: [{ desk: 'desk:1', order: { ...drawOrder(part, 1, prng), catches: true } }] }
          : drawOrder(part, 0, prng),
    );
    return async (bank, options) => {
      const sent =
        form === 'transaction'
          ? bank.proposeAtomic<Receipt>(
              orders.map((order) => ['desk:0', order]),
              options,
            )
          : bank.propose<Receipt>('desk:0', orders[0], options).then((receipt) => [receipt]);
      const receipts = await sent.catch((error) => {
        if (error.machineCode !== 'FUNDS') throw error;
        operator.tally(`refused ${form}`);
        throw toError(error.machineData);
      });
      for (const refusal of receipts.flatMap(({ refusals }) => refusals)) {
        operator.tally(refusal.leg === DECOY ? 'caught decoy' : 'caught refusal');
        if (refusal.leg !== DECOY) throw toError(refusal);
      }
      operator.tally(`applied ${form}`);
      return receipts.flatMap(({ found }) => found);
    };
  },

  async audit(bank, options) {
    const [byRead, byIndex] = await bank.read<Account[][]>('auditor', ['read', 'index'], options);
    deepEqual(byIndex, byRead);
    checkTotal(byRead);
    return byRead;
  },
});
