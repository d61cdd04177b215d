/** The machine of cascade.ts as a module that nodes load. */
import { cascade } from '../handlers/cascade.ts';

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default cascade;
