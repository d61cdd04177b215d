/** The HTTP API beside a bare server. Only the servers' CPU time counts. */
import { Agent, type IncomingMessage, request } from 'node:http';
import { buffer } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { freePorts } from '../../../test/support/node-process.ts';
import { HOST, startServer } from '../../peers/servers.ts';
import { check, type OwnFeature, range, type Side, type Variants } from './feature.ts';
import { documentOf, type Input, LARGE_VALUE, textOf } from './inputs.ts';
import { cpuUsOf } from './targets.ts';
import { makeCalls } from './turns.ts';

const BARE = fileURLToPath(new URL('./bare-http.js', import.meta.url));
const CALLERS = 32;
const VALUES: Variants = { large: LARGE_VALUE };

interface Filled {
  input: Input;
  value: string;
  pathAt(n: number): string;
  open(method: string, path: string, body?: string): Promise<IncomingMessage>;
  /** Returns the body of a response, which must have the status 200. */
  ask(method: string, path: string, body?: string): Promise<Buffer>;
}

function feature(variants: Variants, make: (filled: Filled) => Side, hasMachine = false): OwnFeature {
  return {
    ...variants,
    beside: 'a bare server',
    async sides(targets, { input, closers }) {
      const [port] = await freePorts(1);
      const { pid, retry } = startServer(process.execPath, [BARE, `${port}`], closers);
      const bare = { url: `http://${HOST}:${port}`, cpuUs: () => cpuUsOf(pid) };
      await retry(() => fetch(bare.url));
      const agent = new Agent({ keepAlive: true });
      closers.push(() => agent.destroy());
      const [value, pathAt] = [textOf(input), (n: number) => `/kv/${input.prefix}${n % input.count}`];
      const sideAt = async ({ url, cpuUs }: typeof bare): Promise<Side> => {
        const open: Filled['open'] = (method, path, body) =>
          new Promise((resolve, reject) => {
            const headers = { 'content-type': 'application/octet-stream' };
            request(url + path, { method, agent, headers }, resolve)
              .on('error', reject)
              .end(body);
          });
        const ask: Filled['ask'] = async (...asked) => {
          const response = await open(...asked);
          check(response.statusCode === 200);
          return buffer(response);
        };
        await makeCalls({ callers: CALLERS, call: (n) => ask('PUT', pathAt(n), value) }, 0, input.count);
        return { callers: CALLERS, cpuUs, ...make({ input, value, pathAt, open, ask }) };
      };
      return [await sideAt(await targets.node(input.shards, hasMachine)), await sideAt(bare)];
    },
  };
}

function watchLoad({ input, open }: Filled): Side {
  return {
    callers: 1,
    entries: input.count,
    async call() {
      let text = '';
      for await (const chunk of await open('GET', `/watch?initial=true&prefix=${input.prefix}`)) {
        text += chunk;
        if (`${chunk}`.endsWith('\n\n') && text.includes('event: ready', text.length - 4096)) break;
      }
      check(text.split('event: put').length === input.count + 1);
    },
  };
}

function propose({ input, ask }: Filled): Side {
  const body = JSON.stringify({ type: 'set', value: documentOf(input) });
  const paths = range(64, (n) => `/propose?key=${input.prefix}${n}`);
  return { call: (n) => ask('POST', paths[n % paths.length], body) };
}

export const HTTP_FEATURES: Readonly<Record<string, OwnFeature>> = {
  get: feature(VALUES, ({ value, pathAt, ask }) => ({
    call: async (n) => check((await ask('GET', pathAt(n))).length === value.length),
  })),
  put: feature(VALUES, ({ value, pathAt, ask }) => ({ call: (n) => ask('PUT', pathAt(n), value) })),
  propose: feature(VALUES, propose, true),
  'watch-load': feature({ small: { count: 1000 }, large: { count: 10_000 } }, watchLoad),
};
