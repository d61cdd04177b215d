/** The tutorial's store-backed wallet, as far as the benchmarks call it. */

export const DEPOSIT = { type: 'deposit', amount: 1 } as const;

/** Returns the `machine` option. `dist` is the URL of the folder of the Synod build that will run it. */
export function walletFor(dist: URL): string {
  const source = `import { defineMachine, refusal } from ${JSON.stringify(new URL('src/index.js', dist))};
    export default defineMachine({
      name: 'wallet',
      version: 1,
      state: 'store',
      apply: {
        deposit(state, { amount }) {
          if (!Number.isSafeInteger(amount) || amount < 1) throw refusal('AMOUNT');
          const balance = (state.get('balance') ?? 0) + amount;
          state.put('balance', balance);
          return balance;
        },
      },
      query: (state) => state.get('balance') ?? 0,
    });`;
  return `data:text/javascript,${encodeURIComponent(source)}`;
}
