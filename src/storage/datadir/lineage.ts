/** Records from which clusters a restored or recovered one descends, so that their remote clients can follow it. */
import type { NodeFile } from './stored-formats.ts';

/** The list must fit into the first line of a backup, and into an HTTP header. */
const LINEAGE_MAX = 32;

/**
 * Returns the ids by which clients have known this cluster's data, with the present one last. Resharding loses nothing,
 * so for clients a cluster keeps the id that it had before.
 */
export function lineageOf(file: Pick<NodeFile, 'clusterId' | 'ancestors' | 'origins'>): number[] {
  return [...(file.origins ?? []), file.ancestors?.[0] ?? file.clusterId].slice(-LINEAGE_MAX);
}
