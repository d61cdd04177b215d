/**
 * The commands of `synod`, in the order in which the help shows them.
 */
import type { CommandTable } from './args/dispatch.ts';

export const COMMANDS: CommandTable = {
  demo: {
    summary: 'a cluster under load, a killed leader, a verified restart',
    load: async () => (await import('./demo/demo.ts')).runDemo,
  },
  node: { summary: 'runs one node of a cluster', load: async () => (await import('./commands/node.ts')).runNode },
  status: { summary: 'what a running node knows', load: async () => (await import('./commands/status.ts')).runStatus },
  top: {
    summary: 'the same live, as a dashboard in the terminal',
    load: async () => (await import('./commands/top.ts')).runTop,
  },
  get: { summary: 'the value of a key (machine kv)', load: async () => (await import('./commands/kv.ts')).runGet },
  put: { summary: 'sets a key (machine kv)', load: async () => (await import('./commands/kv.ts')).runPut },
  delete: { summary: 'removes a key (machine kv)', load: async () => (await import('./commands/kv.ts')).runDelete },
  increment: {
    summary: 'adds to a number (machine kv)',
    load: async () => (await import('./commands/kv.ts')).runIncrement,
  },
  list: { summary: 'prints the keys with a prefix', load: async () => (await import('./commands/keys.ts')).runList },
  watch: { summary: 'prints changes of keys', load: async () => (await import('./commands/keys.ts')).runWatch },
  locks: { summary: 'prints the locks that are held', load: async () => (await import('./commands/keys.ts')).runLocks },
  propose: {
    summary: 'hands a command to any machine',
    load: async () => (await import('./commands/propose.ts')).runPropose,
  },
  read: { summary: 'asks any machine', load: async () => (await import('./commands/propose.ts')).runRead },
  transfer: {
    summary: 'hands a shard to another node',
    load: async () => (await import('./commands/transfer.ts')).runTransfer,
  },
  member: {
    summary: 'lists, adds, removes and replaces members',
    load: async () => (await import('./commands/member.ts')).runMember,
  },
  snapshot: { summary: 'takes snapshots', load: async () => (await import('./commands/snapshot.ts')).runSnapshot },
  log: {
    summary: 'inspects, verifies or dumps logs, without writing',
    load: async () => (await import('./commands/log.ts')).runLog,
  },
  backup: {
    summary: 'writes all shards of a running node to a file',
    load: async () => (await import('./commands/backup.ts')).runBackup,
  },
  restore: {
    summary: 'makes the directory of a new cluster out of a backup',
    load: async () => (await import('./commands/restore.ts')).runRestore,
  },
  recover: {
    summary: 'makes a new cluster of one node, where the majority is lost for good',
    load: async () => (await import('./commands/recover.ts')).runRecover,
  },
  accept: {
    summary: 'lets a member vote whose directory is a copy, without the others',
    load: async () => (await import('./commands/accept.ts')).runAccept,
  },
  bench: {
    summary: 'puts and gets against running nodes (machine kv)',
    load: async () => (await import('./commands/bench.ts')).runBench,
  },
  tune: {
    summary: 'tries settings on this machine, and says what nodes need',
    load: async () => (await import('./tune/tune.ts')).runTune,
  },
  cert: {
    summary: 'makes development certificates',
    load: async () => (await import('./commands/cert.ts')).runCert,
  },
  token: {
    summary: 'makes a token for a client, and the line that lets it in',
    load: async () => (await import('./commands/token.ts')).runToken,
  },
  manifests: {
    summary: 'prints files for compose, Kubernetes or systemd',
    load: async () => (await import('./manifests/manifests.ts')).runManifests,
  },
  completion: {
    summary: 'prints a script that completes commands and flags in a shell',
    load: async () => (await import('./commands/completion.ts')).runCompletion,
  },
  config: {
    summary: 'checks or prints the configuration of a node or cluster',
    load: async () => (await import('./commands/config.ts')).runConfig,
  },
};
