/** The calls of the tenants' clients, as plain data. See `calls.ts`. */
import type { SynodError } from '../../../../src/base/errors.ts';
import type { Page } from './tenants.ts';

type Entry = [key: string, value: unknown];

export type TenantCall =
  | { method: 'propose' | 'read' | 'proposeAtomic' | 'readAtomic'; entries: Entry[] }
  | { method: 'dropPartition'; name: string }
  | { method: 'index'; parts: string[]; page: Partial<Page> };

/** `values` has one value for each entry. An error that no fault causes is a result too. */
export interface TenantResult {
  values?: unknown[];
  error?: Pick<SynodError, 'code' | 'machineCode' | 'machineData' | 'entry'>;
}

// biome-ignore lint/suspicious/noExplicitAny: reason: a node or a client, whose machine is known only at run time
async function valuesOf(handle: any, call: TenantCall, options: object): Promise<unknown[]> {
  if (call.method === 'dropPartition') return [await handle.dropPartition(call.name, options)];
  if (call.method === 'index') {
    const entries = await handle
      .index('byCount')
      .list(call.parts, { ...call.page, ...options })
      .toArray();
    return [entries.map(({ key, value }: { key: string; value: unknown }) => [key, value])];
  }
  const { method, entries } = call;
  return method.endsWith('Atomic') ? handle[method](entries, options) : [await handle[method](...entries[0], options)];
}

export async function callTenant(handle: unknown, call: TenantCall, options: object): Promise<TenantResult> {
  try {
    return { values: await valuesOf(handle, call, options) };
  } catch (error) {
    const { code, machineCode, machineData, entry } = error as SynodError;
    if (!/^ERR_SYNOD_(REJECTED|KEY|MACHINE_BUG|ID_USED)$/.test(code)) throw error;
    return JSON.parse(JSON.stringify({ error: { code, machineCode, machineData, entry } }));
  }
}
