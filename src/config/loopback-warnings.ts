/**
 * A host name that means this machine alone on this machine: Debian gives a machine's own name the address 127.0.1.1, and a node
 * that listens there is reached by nobody else.
 */
import { lookup as lookupHost } from 'node:dns/promises';
import { isIP } from 'node:net';
import { type Address, formatAddress, formatMember, isLoopback, type Member } from './addresses.ts';
import type { NodeConfig } from './types.ts';

type Lookup = (host: string) => Promise<readonly { address: string }[]>;

const lookupAll: Lookup = (host) => lookupHost(host, { all: true });

/** What to tell whoever runs the node; undefined where the others can reach it, or nobody can say. */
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
  return `listen: ${host} is ${first.address} on this machine, where other machines cannot reach it: correct its line in the hosts file, or set listen to ${open}`;
}

/** Where the settings find a member that the cluster knows under another address; undefined where they agree. */
export function elsewhereIn(settings: readonly Member[], { id, host, port }: Member): Address | undefined {
  const said = settings.find((member) => member.id === id);
  if (said === undefined || (said.host === host && said.port === port)) return undefined;
  return { host: said.host, port: said.port };
}

/** Once the members have changed the cluster keeps their addresses: what to do where the settings name others. */
export function movedWarning(settings: readonly Member[], known: readonly Member[]): string | undefined {
  const moved = known.flatMap((member) => {
    const said = elsewhereIn(settings, member);
    return said === undefined ? [] : [{ id: member.id, ...said }];
  });
  const [first] = moved;
  if (first === undefined) return undefined;
  return `members: the cluster knows ${moved.map(({ id }) => id).join(', ')} at another address than the settings. Both are tried. Where the settings are right, tell the cluster: synod member add ${formatMember(first)}`;
}
