/** Reads the file of `--config` for `synod tune` and the benchmarks, which run it on scratch clusters. */
import { layerOfFile } from '../../config/config-file.ts';
import { resolveSettings } from '../../config/resolve.ts';
import { SETTINGS } from '../../config/settings.ts';

/** These settings name or change the user's own cluster, which a measurement must not touch. */
const NEVER: readonly string[] = ['directory', 'monitorListen', 'reshard', 'lostReplicas'];

/** The settings that a file gives, by their full names. */
export interface MeasuredConfig {
  /** Those that are safe to pass to a scratch cluster. */
  options: Record<string, unknown>;
  /** Those of a node, and those that concern the user's own cluster. */
  others: Record<string, unknown>;
  /** True if the file has a setting that only nodes have. */
  isNode: boolean;
}

/** The file may be that of a cluster or of a node. Throws ERR_SYNOD_CONFIG if it is invalid. */
export async function readMeasuredConfig(file: string): Promise<MeasuredConfig> {
  const resolved = resolveSettings(SETTINGS, [await layerOfFile(SETTINGS, file)]);
  const config: MeasuredConfig = { options: {}, others: {}, isNode: false };
  for (const { name, scope } of SETTINGS) {
    const { value, source } = resolved.get(name) ?? {};
    if (source === 'default') continue;
    config.isNode ||= scope === 'node';
    (scope === 'node' || NEVER.includes(name) ? config.others : config.options)[name] = value;
  }
  return config;
}
