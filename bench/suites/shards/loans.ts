/** A store-backed machine that computes for some tens of microseconds: it solves for the interest rate of a loan. */
import { defineMachine } from '../../../src/index.ts';

const PRINCIPAL = 200_000;
const MONTHS = 360;
const BISECTIONS = 40;

function balanceAfter(rate: number, payment: number): number {
  let balance = PRINCIPAL;
  for (let month = 0; month < MONTHS; month++) balance = balance * (1 + rate) - payment;
  return balance;
}

export const loans = defineMachine({
  name: 'loans',
  state: 'store',
  apply(state, { payment }: { payment: number }): number {
    let [low, high] = [0, 0.1];
    for (let step = 0; step < BISECTIONS; step++) {
      const rate = (low + high) / 2;
      if (balanceAfter(rate, payment) < 0) low = rate;
      else high = rate;
    }
    state.put('loan', { payment, rate: low });
    return low;
  },
  query: (state) => state.get('loan'),
});
