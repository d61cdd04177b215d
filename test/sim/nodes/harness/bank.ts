/**
 * The wallets of the store-backed ledger (ledger-machine.ts), which pay each other with messages and enqueue a receipt
 * for each payment. The payments from one wallet to another form a numbered stream for each fate, so the wallet at its
 * end notices one that is missing, repeated or out of order.
 *
 *   accepted   sender ─▶ receiver          returned   sender ─▶ receiver ─▶ onReturn          failed   … ─▶ onReturn throws
 */

import type { ReturnedMessage, StoreContext } from '../../../../src/machine/definition/machine-definition.ts';
import { refusal } from '../../../../src/machine/definition/refusal.ts';
import type { StoreState, StoreView } from '../../../../src/machine/definition/store-state.ts';

export const RECEIPTS = 'receipts';
export const WALLET = 'wallet';
export const PAYMENT_TIMER = 'pay ';

export type Fate = 'accepted' | 'returned' | 'failed';

export interface Payment {
  to: string;
  amount: number;
  fate: Fate;
  /** Unique among all payments. It is the value of the job. */
  receipt: string;
  /** If given, a timer makes the payment. */
  afterMs?: number;
}

export interface Credit extends Pick<Payment, 'amount' | 'fate'> {
  number: number;
}

export type BankCommand = { payment: Payment } | { credit: Credit };

export interface Wallet {
  /** It starts at 0, and may be negative. */
  balance: number;
  /** By stream, the number of the last payment that this wallet has sent, and of the last that has ended here. */
  sent: Record<string, number>;
  arrived: Record<string, number>;
  /** How often a payment's number did not follow the previous one of its stream. */
  gaps: number;
  /** The number of payments that wait for their timer. */
  scheduled: number;
}

export const streamOf = (from: string, to: string, fate: Fate): string => `${from} ${to} ${fate}`;

export const walletOf = (state: StoreView): Wallet =>
  state.get<Wallet>(WALLET) ?? { balance: 0, sent: {}, arrived: {}, gaps: 0, scheduled: 0 };

function update(state: StoreState, change: (wallet: Wallet) => void): Wallet {
  const wallet = walletOf(state);
  change(wallet);
  state.put(WALLET, wallet);
  return wallet;
}

function pay(wallet: Wallet, { to, amount, fate, receipt }: Payment, context: StoreContext): void {
  const stream = streamOf(context.key, to, fate);
  wallet.sent[stream] = (wallet.sent[stream] ?? 0) + 1;
  wallet.balance -= amount;
  context.send(to, { credit: { amount, fate, number: wallet.sent[stream] } });
  context.enqueue(RECEIPTS, receipt);
}

function arrive(wallet: Wallet, stream: string, { amount, number }: Credit): void {
  if (number !== (wallet.arrived[stream] ?? 0) + 1) wallet.gaps += 1;
  wallet.arrived[stream] = number;
  wallet.balance += amount;
}

export function applyToWallet(state: StoreState, command: BankCommand, context: StoreContext): Wallet {
  if ('payment' in command) {
    const { payment } = command;
    return update(state, (wallet) => {
      if (payment.afterMs === undefined) return pay(wallet, payment, context);
      wallet.scheduled += 1;
      context.setTimer(PAYMENT_TIMER + payment.receipt, payment.afterMs, payment);
    });
  }
  const { credit } = command;
  const stream = streamOf(String(context.sender), context.key, 'accepted');
  const wallet = update(state, (one) => arrive(one, stream, credit));
  // The refusal must discard that write.
  if (credit.fate !== 'accepted') throw refusal('REFUSED');
  return wallet;
}

export function payOnTimer(state: StoreState, payment: Payment, context: StoreContext): void {
  update(state, (wallet) => {
    wallet.scheduled -= 1;
    pay(wallet, payment, context);
  });
}

export function takeBack(state: StoreState, returned: ReturnedMessage<unknown>, context: StoreContext): void {
  const { credit } = returned.command as { credit: Credit };
  if (credit.fate === 'failed' || returned.error.code !== 'REFUSED') throw refusal('REFUSED');
  update(state, (wallet) => arrive(wallet, streamOf(context.key, returned.to, 'returned'), credit));
}
