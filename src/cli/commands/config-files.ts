/** Reads the files that the settings name, as a start would, for `synod config check`. */
import { readFileSync } from 'node:fs';
import { openStore } from '../../archive/open-store.ts';
import { SynodError } from '../../base/errors.ts';
import { readAccessFile } from '../../config/access-file.ts';
import { type NodeConfig, pinDirectory } from '../../config/index.ts';
import type { SharedConfig } from '../../config/load.ts';
import { checkColdMachine } from '../../coordinator/cold-checks.ts';
import { describeMachine } from '../../machine/hosting/load.ts';
import { loadNodeTls } from '../../server/tls.ts';

/** Throws ERR_SYNOD_CONFIG, with the name of the setting whose file is unusable. */
export async function checkNamedFiles({ config, missing }: SharedConfig): Promise<void> {
  const { tls, client } = config as Partial<NodeConfig>;
  if (!missing.includes('directory')) pinDirectory(config);
  if (tls !== undefined) await checkTls(config as NodeConfig, missing);
  if (client?.access !== undefined) await check('client.access', () => readAccessFile(client.access as string));
  if (config.archive !== undefined) openStore(config.archive);
  await check('machine', async () => {
    const machine = await describeMachine(config.machine, config.machineOptions);
    if (config.coldBytesMax > 0) checkColdMachine(config.machine, machine);
  });
}

/** Whether the files fit together and belong to the node can be checked only if the node's own settings are there. */
async function checkTls(config: NodeConfig, missing: readonly string[]): Promise<void> {
  if (!missing.some((name) => name === 'id' || name.startsWith('tls.'))) return check('tls', () => loadNodeTls(config));
  for (const [part, path] of Object.entries(config.tls ?? {}))
    if (!missing.includes(`tls.${part}`)) await check(`tls.${part}`, () => readFileSync(path));
}

async function check(setting: string, read: () => unknown): Promise<void> {
  try {
    await read();
  } catch (cause) {
    throw new SynodError('ERR_SYNOD_CONFIG', `${setting}: ${(cause as Error).message}`, { cause });
  }
}
