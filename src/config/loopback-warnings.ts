/**
 * Warnings about addresses that other nodes cannot reach. For example, Debian resolves a machine's own name to
 * 127.0.1.1, so a node that listens on that name is unreachable from other machines.
 */
import { lookup as lookupHost } from 'node:dns/promises';
import { isIP } from 'node:net';
import { isLoopback } from '../api/net/loopback.ts';
import { type Address, formatAddress, formatMember, type Member } from './addresses.ts';
import type { NodeConfig } from './types.ts';

type Lookup = (host: string) => Promise<readonly { address: string }[]>;

const lookupAll: Lookup = (host) => lookupHost(host, { all: true });

/** Returns a warning if the listen host resolves only to loopback although members run on other machines. */
export async function hiddenWarning(
  { listen, members }: Pick<NodeConfig, 'listen' | 'members'>,
  lookup: Lookup = lookupAll,
): Promise<string | undefined> {
  const { host, port } = listen;
  const isElsewhere = members.some((member) => member.host !== host && !isLoopback(member.host));
  if (isIP(host) !== 0 || isLoopback(host) || !isElsewhere) return undefined;
  const found = await lookup(host).catch(() => []);
  const [first] = found;
  if (first === undefined || !found.every(({ address }) => isLoopback(address))) return undefined;
  const open = formatAddress({ host: '0.0.0.0', port });
  return (
    `listen: ${host} resolves to ${first.address} on this machine, so other machines cannot connect. Correct its ` +
    `line in the hosts file, or set listen to ${open}`
  );
}

/**
 * Returns the address that the local settings give for a member if it differs from the address that the cluster has
 * stored for that member. Otherwise returns undefined.
 */
export function elsewhereIn(settings: readonly Member[], { id, host, port }: Member): Address | undefined {
  const configured = settings.find((member) => member.id === id);
  if (configured === undefined || (configured.host === host && configured.port === port)) return undefined;
  return { host: configured.host, port: configured.port };
}

/**
 * Returns a warning if the members' addresses in the local settings differ from `known`, the addresses that the cluster
 * stored at its last membership change.
 */
export function movedWarning(
  settings: readonly Member[],
  known: readonly (Member & { votes?: boolean; isLearning?: boolean })[],
): string | undefined {
  const moved = known.flatMap((member) => {
    const configured = elsewhereIn(settings, member);
    return configured === undefined ? [] : [{ ...member, ...configured }];
  });
  const [first] = moved;
  if (first === undefined) return undefined;
  const flag = first.votes === false && first.isLearning !== true ? ' --standby' : '';
  return (
    'members: the settings and the cluster have different addresses for node ' +
    `${moved.map(({ id }) => id).join(', ')}. Both addresses are tried. If the settings are right, update the ` +
    `cluster with: synod member add ${formatMember(first)}${flag}`
  );
}
