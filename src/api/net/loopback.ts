/** Recognizes the addresses that do not leave this host. */
import { isIPv4 } from 'node:net';

/** A socket that listens on `::` reports an IPv4 peer with this prefix. */
export const IPV4_MAPPED = /^::ffff:/;

/** Returns true if only processes on this host can reach `host`. A name counts only if it is `localhost`. */
export function isLoopback(host: string): boolean {
  if (host === 'localhost' || host === '::1') return true;
  const address = host.replace(IPV4_MAPPED, '');
  return isIPv4(address) && address.startsWith('127.');
}
