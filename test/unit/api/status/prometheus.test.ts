/** Tests that every field of a status becomes a well-formed metric. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { DESCRIPTIONS, renderMetrics, samplesOf } from '../../../../src/api/status/prometheus.ts';

const test = suite('api/status/prometheus');

const STATUS = {
  durability: 'auto',
  shards: [
    {
      shard: 2,
      leader: 1,
      error: undefined,
      replicas: [{ replica: 0, role: 'follower', commands: 7, error: 0 }],
    },
  ],
  workers: [{ replica: 0, worker: 1, isUp: true, device: 'direct', logBytes: 2 ** 40 }],
};

test('numbers become values, and identifiers and strings become labels', () => {
  const lines = renderMetrics(samplesOf(STATUS)).split('\n');
  for (const line of [
    'synod_shard_leader{shard="2"} 1',
    'synod_shard_failed{shard="2"} 0',
    'synod_replica_role{shard="2",replica="0",role="follower"} 1',
    'synod_replica_commands_total{shard="2",replica="0"} 7',
    'synod_worker_up{replica="0",worker="1"} 1',
    'synod_worker_device{replica="0",worker="1",device="direct"} 1',
    'synod_worker_log_bytes_total{replica="0",worker="1"} 1099511627776',
  ]) {
    assert.ok(lines.includes(line), `${line}\nin\n${lines.join('\n')}`);
  }
});

test('members are distinguished by a node label', () => {
  const member = { host: 'a', port: 7101, votes: true };
  const lines = renderMetrics(
    samplesOf({
      id: 1,
      members: [
        { id: 1, ...member },
        { id: 2, ...member },
      ],
    }),
  ).split('\n');
  const samples = lines.filter((line) => line !== '' && !line.startsWith('#'));
  assert.is(new Set(samples).size, 6);
  assert.ok(samples.includes('synod_member_votes{node="2"} 1'));
});

test('samples are grouped by name, after a single TYPE line', () => {
  const two = { shards: [...STATUS.shards, { ...STATUS.shards[0], shard: 3 }] };
  const text = renderMetrics(samplesOf(two));
  assert.match(
    text,
    /# HELP synod_shard_leader .*\n# TYPE synod_shard_leader gauge\nsynod_shard_leader\{shard="2"\} 1\nsynod_shard_leader\{shard="3"\} 1\n/,
  );
  const types = text.split('\n').filter((line) => line.startsWith('# TYPE'));
  assert.is(new Set(types).size, types.length);
  assert.match(text, /# TYPE synod_replica_commands_total counter\n/);
  assert.match(text, /\n$/);
});

test('a stopped shard is exported as a flag, without its error message', () => {
  const text = renderMetrics(samplesOf({ shards: [{ shard: 0, leader: 0, error: 'disk "x"\nfull' }] }));
  assert.match(text, /^synod_shard_failed\{shard="0"\} 1$/m);
  assert.not.match(text, /disk/);
});

test('undescribed and nested fields are exported as gauges', () => {
  const text = renderMetrics(samplesOf({ links: [{ node: 2, heldFrames: 5, tls: { resumed: true } }] }));
  assert.match(text, /^# TYPE synod_link_held_frames gauge\nsynod_link_held_frames\{node="2"\} 5$/m);
  assert.match(text, /^synod_link_tls_resumed\{node="2"\} 1$/m);
});

test('labels are escaped, and NaN and infinities use the Prometheus spelling', () => {
  const sample = (value: number, word: string) => ({ name: 'x', labels: { word }, value });
  const text = renderMetrics([sample(Number.POSITIVE_INFINITY, 'a"b\\c\nd'), sample(Number.NaN, '')]);
  assert.is(text, '# TYPE x gauge\nx{word="a\\"b\\\\c\\nd"} +Inf\nx{word=""} NaN\n');
  assert.is(renderMetrics([]), '');
});

test('durations are also exported in seconds, unless they are absent', () => {
  const text = renderMetrics(samplesOf({ links: [{ node: 2, rttUs: 1500 }], workers: [{ worker: 1, flushMs: 20 }] }));
  assert.not.match(text, /^synod_\w+_[mu]s\b/m);
  assert.match(
    text,
    /^# HELP synod_link_rtt_seconds .*, in seconds\n# TYPE .*\nsynod_link_rtt_seconds\{node="2"\} 0\.0015$/m,
  );
  assert.match(text, /^synod_worker_flush_seconds\{worker="1"\} 0\.02$/m);
  const none = renderMetrics(samplesOf({ shards: [{ shard: 0, snapshot: { ageMs: -1 } }] }));
  assert.not.match(none, /age_seconds/);
});

test('every described metric has a valid Prometheus name', () => {
  for (const [path, { help }] of Object.entries(DESCRIPTIONS)) {
    assert.match(path, /^[a-z]+(\.[a-zA-Z][a-zA-Z0-9]*)+$/);
    assert.not.match(help, /\n/);
  }
});

test.run();
