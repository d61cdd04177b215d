// A machine that logs, traces, validates, parses and calculates with other projects' libraries. Its logs go to the file
// that LOG_FILE names, and every write to /dev/full fails.
import { appendFileSync } from 'node:fs';
import { trace } from '@opentelemetry/api';
import { SimpleSpanProcessor, TracerProvider } from '@opentelemetry/sdk-trace';
import Decimal from 'decimal.js';
import pino from 'pino';
import { defineMachine, refusal, unreplicated } from 'synod';
import * as v from 'valibot';
import winston from 'winston';
import YAML from 'yaml';
import { z } from 'zod';

const file = process.env.LOG_FILE ?? '/dev/null';
const ignore = () => {};
const append = (line) => appendFileSync(file, `${line}\n`);

const pinoLog = pino(pino.destination({ dest: file, sync: true }).on('error', ignore));
const winstonLog = winston.createLogger({ transports: [new winston.transports.File({ filename: file })] });
winstonLog.on('error', ignore);
const exporter = {
  export(spans, done) {
    try {
      for (const { name } of spans) append(`span ${name}`);
      done({ code: 0 });
    } catch (error) {
      done({ code: 1, error });
    }
  },
  shutdown: async () => {},
};
trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] }));
const tracer = trace.getTracer('wallet');

const send = async (line) => append(`shipped ${line}`);
const ship = async (line) => send(line);
async function audit(line) {
  await send(`audit of ${line}`);
}

const PARSERS = {
  yaml: (text) => YAML.parse(text),
  decimal: (text) => new Decimal(text),
  zod: (text) => z.strictObject({}).parse({ [text]: 1 }),
  valibot: (text) => v.parse(v.number(), text),
};

// biome-ignore lint/style/noDefaultExport: Synod loads the default export
export default defineMachine({
  name: 'wallet',
  version: 1,
  state: 'store',
  command: z.object({ type: z.string(), text: z.string() }),
  apply: {
    deposit(state, { text }) {
      const span = tracer.startSpan('deposit');
      const order = v.safeParse(v.object({ amount: v.pipe(v.string(), v.decimal()) }), YAML.parse(text));
      if (!order.success) throw refusal('AMOUNT');
      const balance = new Decimal(state.get('balance') ?? 0).plus(order.output.amount).toString();
      state.put('balance', balance);
      pinoLog.info(`pino ${balance}`);
      winstonLog.info(`winston ${balance}`);
      unreplicated(() => ship(balance).catch(ignore));
      unreplicated(() => audit(balance).catch(ignore));
      void unreplicated(async () => {
        try {
          await ship(`${crypto.randomUUID()} ${state.get('balance')}`);
        } catch {}
      });
      span.end();
      return balance;
    },
    save: (state, { text }) => state.put('text', text),
    parse: (state, { text: parser }) => void PARSERS[parser](state.get('text')),
  },
  query(state, parser) {
    unreplicated(() => ship('a query').catch(ignore));
    return parser === null ? state.get('balance') : PARSERS[parser](state.get('text'));
  },
});
