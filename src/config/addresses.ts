/** Parses and formats addresses and member lists such as `1@10.0.0.1:7101,2@node-b:7101,3@[::1]:7101`. */
import { isIP } from 'node:net';
import { SynodError } from '../base/errors.ts';
import { MEMBERS_MAX, NODE_ID_MAX } from '../base/limits.ts';
import type { Range } from './value-types.ts';

/** A host name or IP address, and a TCP port. */
export interface Address {
  /** A host name or an IP address. An IPv6 address has no brackets here. */
  readonly host: string;
  /** The TCP port. */
  readonly port: number;
}

/** A node of the cluster, with the address at which the other nodes reach it. */
export interface Member extends Address {
  /** The node's id, from 1 to 1,048,575. The id of a removed member cannot be used again. */
  readonly id: number;
}

const PORT_MAX = 65_535;
const HOST_BYTES_MAX = 253;
const LOOPBACK = '127.0.0.1';

/**
 * Returns the parser and validator for a setting that holds a network address. Pass 0 as `portMin` to allow port 0, for
 * which the operating system picks a free port.
 */
export function address(portMin: 0 | 1): Range {
  return {
    allowed: `host:port, [IPv6]:port, or a port of ${LOOPBACK}; ports ${portMin} to ${PORT_MAX}`,
    read: (value) => readAddress(value, portMin),
    parse: (text) => text,
  };
}

export function members(): Range {
  return {
    allowed:
      `1 to ${MEMBERS_MAX} entries of id@host:port or { id, host, port }, with distinct ids (1 to ` +
      `${NODE_ID_MAX}) and addresses`,
    read: readMembers,
    parse: (text) => text,
  };
}

/** Parses a member list. Throws ERR_SYNOD_CONFIG if it is invalid. */
export function checkMembers(value: unknown): readonly Member[] {
  const read = readMembers(value);
  if (read !== undefined) return read;
  throw new SynodError(
    'ERR_SYNOD_CONFIG',
    `members: ${JSON.stringify(value)} is invalid; expected ${members().allowed}`,
  );
}

/** Returns true for a wildcard address such as 0.0.0.0 or ::. */
export function isUnspecified(host: string): boolean {
  if (isIP(host) !== 6) return /^0+(\.0+){0,3}$/.test(host);
  return ['[::]', '[::ffff:0:0]'].includes(new URL(`http://[${host.replace(/%.*$/, '')}]`).hostname);
}

export function formatAddress({ host, port }: Address): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}

export function formatMember(member: Member): string {
  return `${member.id}@${formatAddress(member)}`;
}

export function readAddress(value: unknown, portMin: 0 | 1): Address | undefined {
  if (typeof value === 'number') return makeAddress(LOOPBACK, value, portMin);
  if (typeof value === 'string') return parseAddress(value, portMin);
  if (!hasOnly(value, ['host', 'port'])) return undefined;
  return makeAddress(value['host'], value['port'], portMin);
}

function parseAddress(text: string, portMin: 0 | 1): Address | undefined {
  const parts = /^(?:(?:\[([0-9A-Fa-f:.%\w]+)\]|([^:[\]@\s/]*)):)?(\d{1,5})$/.exec(text);
  if (parts === null) return undefined;
  const bracketed = parts[1];
  if (bracketed !== undefined && isIP(bracketed) !== 6) return undefined;
  return makeAddress(bracketed ?? (parts[2] || LOOPBACK), Number(parts[3]), portMin);
}

function makeAddress(host: unknown, port: unknown, portMin: number): Address | undefined {
  const isPort = Number.isInteger(port) && (port as number) >= portMin && (port as number) <= PORT_MAX;
  return isHost(host) && isPort ? Object.freeze({ host, port: port as number }) : undefined;
}

function isHost(host: unknown): host is string {
  if (typeof host !== 'string' || host === '' || host.length > HOST_BYTES_MAX) return false;
  return isIP(host) !== 0 || /^[A-Za-z0-9_](?:[\w.-]*[A-Za-z0-9_])?\.?$/.test(host);
}

function readMembers(value: unknown): readonly Member[] | undefined {
  const items = typeof value === 'string' ? value.trim().split(/\s*[,\n\r]\s*/) : value;
  if (!Array.isArray(items) || items.length === 0 || items.length > MEMBERS_MAX) return undefined;
  const read = items.map(readMember);
  if (read.includes(undefined)) return undefined;
  const complete = read as Member[];
  const ids = new Set(complete.map(({ id }) => id));
  const addresses = new Set(complete.map(formatAddress));
  // Members refer to each other by their index in this list. Sorting by id gives every node the same indexes, even if
  // their configurations list the members in different orders.
  complete.sort((a, b) => a.id - b.id);
  return ids.size === items.length && addresses.size === items.length ? Object.freeze(complete) : undefined;
}

function readMember(value: unknown): Member | undefined {
  if (typeof value === 'string') {
    const parts = /^(\d{1,7})@(.+)$/.exec(value);
    return parts === null ? undefined : makeMember(Number(parts[1]), parseAddress(parts[2] as string, 1));
  }
  if (!hasOnly(value, ['id', 'host', 'port'])) return undefined;
  return makeMember(value['id'], makeAddress(value['host'], value['port'], 1));
}

function makeMember(id: unknown, at: Address | undefined): Member | undefined {
  const isId = Number.isInteger(id) && (id as number) >= 1 && (id as number) <= NODE_ID_MAX;
  return isId && at !== undefined ? Object.freeze({ id: id as number, ...at }) : undefined;
}

/** Returns true for an object whose own keys are exactly `names`. */
function hasOnly(value: unknown, names: readonly string[]): value is Record<string, unknown> {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return false;
  const keys = Object.keys(value);
  return keys.length === names.length && names.every((name) => keys.includes(name));
}
