import { EventEmitter } from 'node:events';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Monitor } from '../../../../src/server/monitor/monitor.ts';
import { type EventSink, EventStreams, STREAMS_MAX } from '../../../../src/server/monitor/sse.ts';

class Sink extends EventEmitter implements EventSink {
  texts: string[] = [];
  writableLength = 0;
  ended = '';
  write(text: string): void {
    this.texts.push(text);
  }
  end(): void {
    this.ended = 'end';
  }
  destroy(): void {
    this.ended = 'destroy';
    this.emit('close');
  }
}

function monitor(): Monitor {
  const measured = { inFlight: 0, p50: null, p99: null, stages: null, device: 'fs', durable: true, lost: null };
  const observe = () => ({ nodes: [], leaders: '', commands: 0, ...measured });
  return new Monitor({ cluster: 'c', kind: 'node', self: 0, canBreak: false, observe });
}

const test = suite('server/monitor/sse');

test('a reader gets the history, the latest overview and every later one', () => {
  const watched = monitor();
  const streams = new EventStreams(watched);
  watched.look(1000);
  const sink = new Sink();
  streams.add(sink);
  watched.look(2000);
  assert.match(sink.texts[0] as string, /^event: history\ndata: \{.*\}\n\n$/);
  assert.equal(
    sink.texts.slice(1).map((text) => JSON.parse(text.slice('data: '.length)).at),
    [1000, 2000],
  );
});

test('a slow reader is disconnected, and one that left is removed', () => {
  const watched = monitor();
  const streams = new EventStreams(watched);
  const [slow, gone] = [new Sink(), new Sink()];
  streams.add(slow);
  streams.add(gone);
  slow.writableLength = 2 ** 21;
  gone.emit('close');
  watched.look(1000);
  assert.equal([slow.ended, gone.texts.length, streams.count], ['destroy', 1, 0]);
});

test('the number of readers is limited, and closing disconnects them all', () => {
  const streams = new EventStreams(monitor());
  const sinks = Array.from({ length: STREAMS_MAX }, () => new Sink());
  for (const sink of sinks) {
    assert.not(streams.isFull);
    streams.add(sink);
  }
  assert.ok(streams.isFull);
  streams.close();
  assert.ok(sinks.every(({ ended }) => ended === 'end'));
});

test.run();
