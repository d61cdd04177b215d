/** Translates the host of a listen address into the `host` option of `server.listen`. */

/**
 * `::` accepts IPv6 and IPv4, but binding it fails on a kernel without IPv6. Without a host, Node.js binds `::` and
 * falls back to `0.0.0.0`, so one setting works everywhere.
 */
export function bindHost(host: string): { host?: string } {
  return host === '::' ? {} : { host };
}
