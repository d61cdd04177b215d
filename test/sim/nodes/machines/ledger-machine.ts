/**
 * The user machine of the node simulator. The query of this module's URL selects its kind, version and defect, so that
 * one file stands for a whole line of releases.
 *
 * Every reply is the complete state of one account, so a client can check it without knowing the other clients' calls.
 * The store-backed kind also has the wallets of `bank.ts`. The partitioned kind has each account in a partition of its
 * own, beside the tenants of `tenants.ts`.
 */
import type { Command, MachineModule, Reply, StateMachine } from '../../../../src/api/state-machine.ts';
import { combineMachines } from '../../../../src/machine/combine-machines.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import type { ApplyContext, Timer } from '../../../../src/machine/definition/machine-definition.ts';
import type { StoreState } from '../../../../src/machine/definition/store-state.ts';
import {
  applyToWallet,
  type BankCommand,
  PAYMENT_TIMER,
  type Payment,
  payOnTimer,
  takeBack,
  WALLET,
  type Wallet,
  walletOf,
} from '../harness/bank.ts';
import { type Account, type LedgerCommand, MIGRATION_FAILURE, releaseOf, VERSIONS } from '../harness/ledger.ts';
import { work } from '../harness/work.ts';
import { tenantKinds } from '../tenants/tenant-kinds.ts';
import { VAULT_KINDS } from '../tenants/vault-kinds.ts';

const release = releaseOf(import.meta.url);
export const name = 'ledger';
export const { version } = release;

function record(before: Account | undefined, value: string, active: number): Account {
  const count = (before?.count ?? 0) + (release.defect === 'changed rules' ? 2 : 1);
  return { versions: [active], timers: {}, strays: [], ...before, count, value, previous: before?.value ?? '', active };
}

function applied(before: Account | undefined, { value, timer }: LedgerCommand, context: ApplyContext): Account {
  const account = record(before, value, context.version);
  if (timer === undefined) return account;
  const { [timer.name]: _replaced, ...timers } = account.timers;
  if (timer.ms === 0) context.cancelTimer(timer.name);
  else {
    context.setTimer(timer.name, timer.isDate ? new Date(Date.now() + timer.ms) : timer.ms, value);
    timers[timer.name] = {
      value,
      dueMs: timer.isDate ? 0 : context.logTimeMs + timer.ms,
      dueAt: Date.now() + timer.ms,
    };
  }
  return { ...account, timers };
}

function fired(before: Account, timer: Timer<string>, { logTimeMs }: ApplyContext): Account {
  const { [timer.name]: expected, ...timers } = before.timers;
  // A delay counts downtime, which only the date shows.
  const isRight = expected?.value === timer.value && (expected.dueMs <= logTimeMs || expected.dueAt <= Date.now());
  return isRight ? { ...before, timers } : { ...before, strays: [...before.strays, timer.value] };
}

/** Runs the steps that an account of version `from` lacks, up to version `to`. */
function migrated(account: Account, from: number, to: number): Account {
  if (release.defect === 'failing migration' && to === version) throw new Error(MIGRATION_FAILURE);
  if (release.defect === 'edited migrations' && to < version) return account;
  const steps = Array.from({ length: to - from }, (_, index) => from + 1 + index);
  return { ...account, versions: [...account.versions, ...steps] };
}

function migrationOptions<State, Result>(convert: (state: State, from: number, to: number) => Result) {
  const steps = VERSIONS.slice(0, version).map((to) => [to, (state: State) => convert(state, to - 1, to)] as const);
  return { migrations: Object.fromEntries(steps) };
}

const storeBacked = () =>
  defineMachine<LedgerCommand | BankCommand, string, Account | Wallet | null>({
    ...{ name, version, state: 'store' },
    apply(state, command, context) {
      work.run();
      if (!('key' in command)) return applyToWallet(state, command, context);
      const { holds = 0, ttlMs = 1 } = command;
      for (let hold = 0; hold < holds; hold++) state.put(`~${hold}`, 1, { ttlMs });
      const account = applied(state.get('account'), command, context);
      state.put('account', account);
      return account;
    },
    onTimer(state, timer, context) {
      work.run();
      if (timer.name.startsWith(PAYMENT_TIMER)) payOnTimer(state, timer.value as Payment, context);
      else state.put('account', fired(state.get('account') as Account, timer, context));
    },
    onReturn(state, returned, context) {
      work.run();
      takeBack(state, returned, context);
    },
    query(state, query, context) {
      work.run();
      return query === WALLET ? walletOf(state) : withActive(state.get('account'), context.version);
    },
    ...migrationOptions((state: StoreState, from, to) => {
      const account = state.get<Account>('account');
      if (account !== undefined) state.put('account', migrated(account, from, to));
    }),
  });

type Accounts = Map<string, Account>;

const plain = () =>
  defineMachine<LedgerCommand, string, Account | null, Accounts>({
    ...{ name, version, init: () => new Map() },
    apply(accounts, command, context) {
      work.run();
      accounts.set(command.key, applied(accounts.get(command.key), command, context));
      if (release.defect === 'changed state') accounts.set('~', accounts.get(command.key) as Account);
      return accounts.get(command.key) as Account;
    },
    onTimer(accounts, timer, context) {
      work.run();
      accounts.set(context.key, fired(accounts.get(context.key) as Account, timer, context));
    },
    query(accounts, key, context) {
      work.run();
      return withActive(accounts.get(key), context.version);
    },
    ...migrationOptions(
      (accounts: Accounts, from, to) => new Map([...accounts].map(([key, one]) => [key, migrated(one, from, to)])),
    ),
    exportByKey: (accounts) => accounts.entries(),
    importByKey: (accounts, key, account) => void accounts.set(key, account as Account),
  });

function withActive(account: Account | undefined, active: number): Account | null {
  return account === undefined ? null : { ...account, active };
}

const encode = (value: unknown): Uint8Array => new TextEncoder().encode(JSON.stringify(value));
const decode = (bytes: Uint8Array) => JSON.parse(Buffer.from(bytes).toString());

function raw(): StateMachine {
  let accounts = new Map<string, Account>();
  const read = ({ bytes, offset, length }: Command) => decode(bytes.subarray(offset, offset + length));
  const answer = (reply: Reply, account: Account | null): void => {
    work.run();
    const bytes = encode(account);
    reply.bytes.set(bytes, reply.offset);
    reply.length = bytes.length;
  };
  return {
    apply(command, reply) {
      const { key, value } = read(command) as LedgerCommand;
      accounts.set(key, record(accounts.get(key), value, command.version ?? 0));
      answer(reply, accounts.get(key) as Account);
    },
    query: (query, reply) => answer(reply, withActive(accounts.get(read(query)), query.version ?? 0)),
    migrate(from, to) {
      accounts = new Map([...accounts].map(([key, account]) => [key, migrated(account, from, to)]));
    },
    snapshot: () => [encode([...accounts])],
    restore(chunks) {
      accounts = new Map(decode(Buffer.concat(Array.from(chunks, (chunk) => Buffer.from(chunk)))));
    },
    exportByKey: () => [...accounts].map(([key, account]) => [key, encode(account)]),
    importByKey: (key, bytes) => void accounts.set(key, decode(bytes)),
  };
}

const partitioned = () =>
  combineMachines({
    name,
    version,
    transactions: 'partitioned',
    kinds: { account: storeBacked(), ...tenantKinds(version), ...VAULT_KINDS },
  });

const KINDS = { store: storeBacked, plain, partitioned, raw: (): MachineModule => ({ createMachine: raw }) };

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default KINDS[release.kind]();
