/** What the writer and the readers of the fixtures `orders-*` share: the machine, and access to Redis databases. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { RedisListener } from '../../../src/server/resp/listener.ts';
import type { RespServer, RespServerOptions } from '../../../src/server/resp/server.ts';
import { exchange, host, pipeline } from '../../support/redis-endpoint.ts';

export type Kind = 'plain' | 'store';
export const SHARDS = 2;
export const NEW_SHARDS = 3;
export const SWITCH_STEPS = ['one-prepared', 'all-prepared', 'one-installing'];
export const CUSTOMERS = ['ann', 'bob', 'cy', 'dee'];

const STATES = {
  plain: `init: () => new Map(),
    migrations: version < 2 ? {} : { 2: (state) => new Map([...state].map(([key, order]) => [key, toCents(order)])) },`,
  store: `state: 'store',
    migrations: version < 2 ? {} : { 2: (state) => { if (state.get('order')) state.put('order', toCents(state.get('order'))); } },`,
};

/** Writes the machine's module. Version 1 counts euros, and version 2 cents. `entry` is the URL of Synod's API. */
export function writeOrders(folder: string, entry: string, kind: Kind, version: number): string {
  const file = join(folder, `orders-${version}.mjs`);
  const [get, put] = kind === 'plain' ? ['get(key)', 'set(key, order)'] : [`get('order')`, `put('order', order)`];
  const source = `import { defineMachine } from '${entry}';
    const version = ${version};
    const toCents = (order) => ({ ...order, sum: order.sum * 100 });
    function change(state, key, edit) {
      const order = state.${get} ?? { sum: 0, fired: [] };
      edit(order);
      state.${put};
      return order.sum;
    }
    export default defineMachine({
      name: 'orders', version, ${STATES[kind]}
      apply(state, { euros, timer, afterMs }, { key, version, setTimer }) {
        if (timer !== undefined) setTimer(timer, afterMs, new Date(0).getHours());
        return change(state, key, (order) => { order.sum += version < 2 ? euros : euros * 100; });
      },
      onTimer(state, { name, value }, { key }) { change(state, key, (order) => order.fired.push([name, value])); },
      query: (state, _query, { key }) => ({ ...state.${get}, hour: new Date(0).getHours() }),
    });`;
  writeFileSync(file, source);
  return file;
}

/** Sends Redis commands to any handle, through a release's own server, and returns the raw replies. */
export async function askRedis(
  release: { RespServer: typeof RespServer; RedisListener: typeof RedisListener },
  target: unknown,
  ...lines: string[]
): Promise<string> {
  const options = { target, payloadBytesMax: 1 << 16, timeoutMs: 120_000 } as RespServerOptions;
  const listener = await release.RedisListener.open(new release.RespServer(options), { host, port: 0 }, undefined);
  try {
    return await exchange(listener.address.port, pipeline(...lines));
  } finally {
    await listener.close(100);
  }
}
