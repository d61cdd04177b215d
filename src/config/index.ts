/** The exports of `config` that the other source directories may import. */

export { isLoopback } from '../api/net/loopback.ts';
export { type AccessEntry, ROLES, type Role, readAccessFile } from './access-file.ts';
export { type Address, checkMembers, formatAddress, formatMember, type Member } from './addresses.ts';
export { withClusterLimit } from './command-limit.ts';
export { type LayoutPlan, planLayout, requestedWorkers, type StoredLayout } from './layout-plan.ts';
export { type ConfigSources, type LoadedConfig, loadConfig, loadNodeConfig } from './load.ts';
export { elsewhereIn, hiddenWarning, movedWarning } from './loopback-warnings.ts';
export { type MemoryPlan, planMemory, replyBudgetBytes } from './memory-budget.ts';
export { pinDirectory, pinNodePaths } from './pin-paths.ts';
export { SETTINGS, type Setting } from './settings.ts';
export type {
  ClientEndpointConfig,
  ClusterOptions,
  CommonConfig,
  Config,
  Durability,
  Logger,
  NativeUse,
  NodeConfig,
  NodeOptions,
  RdmaProvider,
  TlsFiles,
  TransportChoice,
} from './types.ts';
export {
  CLUSTER_SETTINGS,
  NODE_SETTINGS,
  storedMemberCount,
  validateNodeOptions,
  validateOptions,
} from './validate.ts';
