/** The commands of `synod`, in the order in which the help shows them. */
import type { CommandTable } from './args/dispatch.ts';

export const COMMANDS: CommandTable = {
  demo: {
    summary: 'run a local cluster under load, kill a leader and verify a restart',
    load: async () => (await import('./demo/demo.ts')).DEMO,
  },
  node: { summary: 'run one node of a cluster', load: async () => (await import('./commands/node.ts')).NODE },
  status: {
    summary: "print a running node's health, shards, workers and links",
    load: async () => (await import('./commands/status.ts')).STATUS,
  },
  top: {
    summary: 'show a live dashboard in the terminal',
    load: async () => (await import('./commands/top.ts')).TOP,
  },
  get: { summary: 'print the value of a key', load: async () => (await import('./commands/kv.ts')).GET },
  put: { summary: 'set the value of a key', load: async () => (await import('./commands/kv.ts')).PUT },
  delete: { summary: 'delete a key', load: async () => (await import('./commands/kv.ts')).DELETE },
  increment: {
    summary: 'add to the number stored at a key',
    load: async () => (await import('./commands/kv.ts')).INCREMENT,
  },
  list: { summary: 'list the keys that have a prefix', load: async () => (await import('./commands/keys.ts')).LIST },
  watch: {
    summary: 'print changes to keys as they happen',
    load: async () => (await import('./commands/keys.ts')).WATCH,
  },
  locks: { summary: 'list the locks that are held', load: async () => (await import('./commands/keys.ts')).LOCKS },
  propose: {
    summary: 'send a raw command to the state machine',
    load: async () => (await import('./commands/propose.ts')).PROPOSE,
  },
  read: {
    summary: 'send a raw query to the state machine',
    load: async () => (await import('./commands/propose.ts')).READ,
  },
  show: {
    summary: 'print the values, timers and messages of a routing key',
    load: async () => (await import('./commands/entities.ts')).SHOW,
  },
  failed: {
    summary: 'list, retry or remove failed timers, messages and jobs',
    load: async () => (await import('./commands/failed.ts')).FAILED,
  },
  partition: {
    summary: 'drop or restore a partition',
    load: async () => (await import('./commands/entities.ts')).PARTITION,
  },
  transfer: {
    summary: 'transfer the leadership of a shard to another node',
    load: async () => (await import('./commands/transfer.ts')).TRANSFER,
  },
  member: {
    summary: 'list, add, remove or replace members',
    load: async () => (await import('./commands/member.ts')).MEMBER,
  },
  snapshot: {
    summary: 'take, inspect or verify snapshots',
    load: async () => (await import('./commands/snapshot.ts')).SNAPSHOT,
  },
  log: {
    summary: 'inspect, verify or dump write-ahead logs (read-only)',
    load: async () => (await import('./commands/log.ts')).LOG,
  },
  backup: {
    summary: 'back up all shards of a running cluster to a file',
    load: async () => (await import('./commands/backup.ts')).BACKUP,
  },
  restore: {
    summary: 'create the data directory of a new cluster from a backup',
    load: async () => (await import('./commands/restore.ts')).RESTORE,
  },
  export: {
    summary: 'print the values of a backup as lines of JSON',
    load: async () => (await import('./commands/export.ts')).EXPORT,
  },
  recover: {
    summary: 'turn one surviving node into a new cluster after the majority is lost',
    load: async () => (await import('./commands/recover.ts')).RECOVER,
  },
  accept: {
    summary: 'let a restored member vote without waiting for absent peers (may lose writes)',
    load: async () => (await import('./commands/accept.ts')).ACCEPT,
  },
  bench: {
    summary: 'measure puts and gets against running nodes',
    load: async () => (await import('./commands/bench.ts')).BENCH,
  },
  tune: {
    summary: 'measure this host and recommend settings',
    load: async () => (await import('./tune/tune.ts')).TUNE,
  },
  cert: {
    summary: 'create development certificates',
    load: async () => (await import('./commands/cert.ts')).CERT,
  },
  token: {
    summary: 'create a client token and its entry for the access file',
    load: async () => (await import('./commands/token.ts')).TOKEN,
  },
  manifests: {
    summary: 'generate files for Compose, Kubernetes, systemd or Prometheus',
    load: async () => (await import('./manifests/manifests.ts')).MANIFESTS,
  },
  completion: {
    summary: 'print a shell completion script',
    load: async () => (await import('./commands/completion.ts')).COMPLETION,
  },
  config: {
    summary: 'check or print the configuration of a node or cluster',
    load: async () => (await import('./commands/config.ts')).CONFIG,
  },
};
