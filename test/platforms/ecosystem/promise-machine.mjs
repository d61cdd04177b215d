// A machine with a command for each way in which a handler meets a promise. Each first takes 1 from the balance.
import { appendFile, stat } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { logs } from '@opentelemetry/api';
import { PinoInstrumentation } from '@opentelemetry/instrumentation-pino';
import { BatchLogRecordProcessor, InMemoryLogRecordExporter, LoggerProvider } from '@opentelemetry/sdk-logs';
import {
  BatchSpanProcessor,
  InMemorySpanExporter,
  SimpleSpanProcessor,
  TracerProvider,
} from '@opentelemetry/sdk-trace';
import lodash from 'lodash';
import { defineMachine, unreplicated } from 'synod';
import * as v from 'valibot';
import winston from 'winston';
import { z } from 'zod';

const require = createRequire(import.meta.url);
const fileOf = (name) => join(process.env.LOG_FOLDER, `${process.pid}-${name}.log`);
const ignore = () => {};

const tracerWith = (Processor, exporter) =>
  new TracerProvider({ spanProcessors: [new Processor({ exporter, scheduledDelayMillis: 3_600_000 })] }).getTracer('t');
const spans = new InMemorySpanExporter();
const batchTracer = tracerWith(BatchSpanProcessor, spans);
const simpleTracer = tracerWith(SimpleSpanProcessor, new InMemorySpanExporter());
const records = new InMemoryLogRecordExporter();
logs.setGlobalLoggerProvider(
  new LoggerProvider({
    processors: [new BatchLogRecordProcessor({ exporter: records, scheduledDelayMillis: 3_600_000 })],
  }),
);
// The instrumentation changes only what is required after it.
const pino = require('pino');
new PinoInstrumentation().enable();
const instrumented = require('pino')(require('pino').destination(fileOf('instrumented')));
const pinos = {
  plain: pino(pino.destination(fileOf('plain'))),
  buffered: pino(pino.destination({ dest: fileOf('buffered'), sync: false, minLength: 4096 })),
  transport: pino(pino.transport({ target: 'pino/file', options: { destination: fileOf('transport') } })),
};
const rotating = winston.createLogger({
  transports: [new winston.transports.File({ filename: fileOf('winston'), maxsize: 4096, maxFiles: 2 })],
});
const SCHEMAS = { zod: z.object({ n: z.number() }), valibot: v.object({ n: v.number() }) };

const ship = async (line) => appendFile(fileOf('shipped'), line);
async function neverAwaits() {}
async function check() {
  throw new Error('no article');
}
async function buy(state) {
  await state.get('balance');
  state.put('bought', 1);
}
const batch = [];

const CORRECT = {
  pino: () => pinos.plain.info('paid'),
  'buffered pino': () => pinos.buffered.info('paid'),
  'pino with a transport': () => pinos.transport.info('paid'),
  'winston with rotation': () => rotating.info('paid'),
  zod: () => [SCHEMAS.zod.parse({ n: 1 }), SCHEMAS.zod.safeParse({}), SCHEMAS.zod['~standard'].validate({})],
  valibot: () => [
    v.parse(SCHEMAS.valibot, { n: 1 }),
    v.safeParse(SCHEMAS.valibot, {}),
    SCHEMAS.valibot['~standard'].validate({}),
  ],
  'a tracer inside unreplicated': () => unreplicated(() => simpleTracer.startSpan('pay').end()),
  'an async logger inside unreplicated': () => unreplicated(() => ship('paid').catch(ignore)),
  startSpan: () => batchTracer.startSpan('pay').end(),
  startActiveSpan: () => batchTracer.startActiveSpan('pay', (span) => span.end()),
  'pino with its instrumentation': () => instrumented.info('paid'),
  'the simple processor': () => simpleTracer.startSpan('pay').end(),
  'the first require of an ES module': () => require('./required-module.mjs').fee,
};

const FAILING = {
  'an own logger with a catch': () => ship('paid').catch(ignore),
  appendFile: () => appendFile(fileOf('shipped'), 'paid'),
  'an async function that never awaits': neverAwaits,
  'an awaited rejection': async () => void (await check()),
  'a TypeError with a catch': () => (async () => undefined.price)().catch(ignore),
  "zod's parseAsync": () => SCHEMAS.zod.parseAsync({}),
  "valibot's parseAsync": () => v.parseAsync(SCHEMAS.valibot, {}),
  'a write after await': buy,
  'a write in then': (state) => Promise.resolve().then(() => state.put('bought', 1)),
  'a write after I/O': (state) => stat('.').then(() => state.put('bought', 1)),
  "a write in lodash's forEach": (state) => lodash.forEach([state], buy),
  'a write in a span': (state) => batchTracer.startActiveSpan('pay', () => buy(state)),
  "a package's async function that throws after a write": (state) => require('purchases').buy(state),
};

const OTHERS = {
  'an own logger with batches': () => batch.push('paid') < 3 || ship(batch.splice(0).join()).catch(ignore),
  "a package's async function behind a synchronous one": (state) => require('purchases').checkOut(state),
  'a write in setImmediate': (state) => setImmediate(() => state.put('bought', 1)),
  "then of the global Promise's class": (state) => Promise.resolve().then(() => state.put('bought', 1)),
  "reject of the global Promise's class": () => Promise.reject(new Error('no article')),
};

const NAMES = { correct: Object.keys(CORRECT), failing: Object.keys(FAILING) };
const ALL = { ...CORRECT, ...FAILING, ...OTHERS };

// biome-ignore lint/style/noDefaultExport: Synod loads the default export
export default defineMachine({
  state: 'store',
  apply(state, name) {
    state.put('balance', (state.get('balance') ?? 0) - 1);
    ALL[name](state);
  },
  query(state, name) {
    if (name === 'names') return NAMES;
    if (name === 'exported')
      return { spans: spans.getFinishedSpans().length, lines: records.getFinishedLogRecords().length };
    if (name !== null) ALL[name](state);
    return { balance: state.get('balance') ?? 0, bought: state.get('bought') ?? 0 };
  },
});
