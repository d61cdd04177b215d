/** The commands of `synod`, in the order in which the help shows them. */
import type { CommandTable } from './args/dispatch.ts';

export const COMMANDS: CommandTable = {
  demo: {
    summary: 'run a local cluster under load, kill a leader and verify a restart',
    load: async () => (await import('./demo/demo.ts')).runDemo,
  },
  node: { summary: 'run one node of a cluster', load: async () => (await import('./commands/node.ts')).runNode },
  status: {
    summary: "print a running node's health, shards, workers and links",
    load: async () => (await import('./commands/status.ts')).runStatus,
  },
  top: {
    summary: 'show a live dashboard in the terminal',
    load: async () => (await import('./commands/top.ts')).runTop,
  },
  get: { summary: 'print the value of a key', load: async () => (await import('./commands/kv.ts')).runGet },
  put: { summary: 'set the value of a key', load: async () => (await import('./commands/kv.ts')).runPut },
  delete: { summary: 'delete a key', load: async () => (await import('./commands/kv.ts')).runDelete },
  increment: {
    summary: 'add to the number stored at a key',
    load: async () => (await import('./commands/kv.ts')).runIncrement,
  },
  list: { summary: 'list the keys that have a prefix', load: async () => (await import('./commands/keys.ts')).runList },
  watch: {
    summary: 'print changes to keys as they happen',
    load: async () => (await import('./commands/keys.ts')).runWatch,
  },
  locks: { summary: 'list the locks that are held', load: async () => (await import('./commands/keys.ts')).runLocks },
  propose: {
    summary: 'send a raw command to the state machine',
    load: async () => (await import('./commands/propose.ts')).runPropose,
  },
  read: {
    summary: 'send a raw query to the state machine',
    load: async () => (await import('./commands/propose.ts')).runRead,
  },
  transfer: {
    summary: 'transfer the leadership of a shard to another node',
    load: async () => (await import('./commands/transfer.ts')).runTransfer,
  },
  member: {
    summary: 'list, add, remove or replace members',
    load: async () => (await import('./commands/member.ts')).runMember,
  },
  snapshot: {
    summary: 'take, inspect or verify snapshots',
    load: async () => (await import('./commands/snapshot.ts')).runSnapshot,
  },
  log: {
    summary: 'inspect, verify or dump write-ahead logs (read-only)',
    load: async () => (await import('./commands/log.ts')).runLog,
  },
  backup: {
    summary: 'back up all shards of a running cluster to a file',
    load: async () => (await import('./commands/backup.ts')).runBackup,
  },
  restore: {
    summary: 'create the data directory of a new cluster from a backup',
    load: async () => (await import('./commands/restore.ts')).runRestore,
  },
  recover: {
    summary: 'turn one surviving node into a new cluster after the majority is lost',
    load: async () => (await import('./commands/recover.ts')).runRecover,
  },
  accept: {
    summary: 'let a restored member vote without waiting for absent peers (may lose writes)',
    load: async () => (await import('./commands/accept.ts')).runAccept,
  },
  bench: {
    summary: 'measure puts and gets against running nodes',
    load: async () => (await import('./commands/bench.ts')).runBench,
  },
  tune: {
    summary: 'measure this host and recommend settings',
    load: async () => (await import('./tune/tune.ts')).runTune,
  },
  cert: {
    summary: 'create development certificates',
    load: async () => (await import('./commands/cert.ts')).runCert,
  },
  token: {
    summary: 'create a client token and its entry for the access file',
    load: async () => (await import('./commands/token.ts')).runToken,
  },
  manifests: {
    summary: 'generate files for Compose, Kubernetes, systemd or Prometheus',
    load: async () => (await import('./manifests/manifests.ts')).runManifests,
  },
  completion: {
    summary: 'print a shell completion script',
    load: async () => (await import('./commands/completion.ts')).runCompletion,
  },
  config: {
    summary: 'check or print the configuration of a node or cluster',
    load: async () => (await import('./commands/config.ts')).runConfig,
  },
};
