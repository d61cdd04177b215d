/** During an upgrade, a Redis client at each node writes keys with a time to live, alone and in transactions. */
import { setTimeout as delay } from 'node:timers/promises';
import { Redis } from 'ioredis';

const PAUSE_MS = 10;
const TTL_SECONDS = 3600;

/** Returns a function that stops the clients, and lists the acknowledged keys that some node lacks. */
export function startRedisLoad(ports: readonly number[]) {
  const clients = ports.map((port) => new Redis({ host: '127.0.0.1', port }).on('error', () => {}));
  const acknowledged: string[] = [];
  let isOver = false;
  const load = clients.map(async (client, index) => {
    for (let n = 0; !isOver; n++, await delay(PAUSE_MS)) {
      const [alone, ...pair] = ['alone', 'left', 'right'].map((name) => `redis/{${index}-${n}}${name}`);
      if ((await client.set(alone, alone, 'EX', TTL_SECONDS).catch(String)) === 'OK') acknowledged.push(alone);
      const replies = await client
        .multi(pair.map((key) => ['set', key, key]))
        .exec()
        .catch(() => null);
      if (replies?.every(([error]) => error === null)) acknowledged.push(...pair);
    }
  });
  return async (onStep: (text: string) => void): Promise<string[]> => {
    isOver = true;
    await Promise.all(load);
    const problems = acknowledged.length === 0 ? ['Redis clients could not write'] : [];
    for (const [index, client] of clients.entries()) {
      const values = await Promise.all(acknowledged.map((key) => client.get(key)));
      problems.push(...acknowledged.filter((key, at) => values[at] !== key).map((key) => `${key} at ${ports[index]}`));
      client.disconnect();
    }
    onStep(`Redis clients wrote ${acknowledged.length} keys`);
    return problems;
  };
}
