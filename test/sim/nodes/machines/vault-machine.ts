/** The kinds of `vault-kinds.ts` alone, for scripts that interrupt a drop. */
import { combineMachines } from '../../../../src/machine/combine-machines.ts';
import { VAULT_KINDS } from '../tenants/vault-kinds.ts';

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default combineMachines({ name: 'vaults', version: 1, transactions: 'partitioned', kinds: VAULT_KINDS });
