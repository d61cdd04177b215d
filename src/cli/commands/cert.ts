/** `synod cert` creates development certificates for the nodes and clients of a cluster, using cert-authority.ts. */
import { isIP } from 'node:net';
import { NODE_ID_MAX } from '../../base/limits.ts';
import { findPathProblem } from '../../config/exact-values.ts';
import { JSON_FLAG } from '../args/client-flags.ts';
import type { Command } from '../args/dispatch.ts';
import { EXIT_FAILED, EXIT_OK, EXIT_USAGE } from '../args/exit-codes.ts';
import { anyText, type Call, FlagError } from '../args/flags.ts';
import { clusterNameIn, makeCertificates } from './cert-authority.ts';

export const CERT: Command = {
  words: '<directory>',
  summary: 'Writes a certificate authority (CA), and a certificate and key for each node, into a directory.',
  details: [
    'An existing CA in the directory is reused. Give each node ca.pem, its node-<id>.pem and its ' +
      'node-<id>-key.pem.',
    'Keep ca-key.pem secret: anyone who has it can join the cluster. In production, sign with your own CA.',
  ],
  examples: ['synod cert certs --nodes 1,2,3 --cluster orders', 'synod cert certs --client billing'],
  flags: [
    {
      name: 'nodes',
      default: undefined,
      ...anyText('ids, separated by commas; default 1,2,3, or none with --client'),
      doc: 'nodes that get a certificate',
    },
    {
      name: 'hosts',
      default: undefined,
      ...anyText('host names or IP addresses, separated by commas'),
      doc: 'names to add to each node certificate, for clients that check the host name',
    },
    {
      name: 'client',
      default: undefined,
      ...anyText('DNS names, separated by commas'),
      doc: 'clients that get a certificate, client-<name>.pem',
    },
    {
      name: 'cluster',
      default: undefined,
      ...anyText("a name; default that of the directory's certificates, or synod"),
      doc: 'name of the cluster, as in the cluster setting of the nodes',
    },
    {
      name: 'folders',
      default: false,
      allowed: '',
      doc: 'put the three files of each node into a folder node-<id>',
    },
    JSON_FLAG,
  ],
  exits: [EXIT_OK, EXIT_FAILED, EXIT_USAGE],
  run: runCert,
};

async function runCert({ values, words }: Call): Promise<number> {
  const problem = findPathProblem(words[0] as string);
  if (problem !== undefined) throw new FlagError('directory', problem);
  const clients = parseNames('--client', values['client']);
  const hosts = parseNames('--hosts', values['hosts']);
  const hasNodes = values['nodes'] !== undefined || clients.length === 0;
  if (!hasNodes && hosts.length > 0) throw new FlagError('--hosts', 'applies to node certificates; add --nodes');
  const nodes = hasNodes ? parseNodeIds('--nodes', String(values['nodes'] ?? '1,2,3')) : [];
  const files = await makeCertificates(words[0] as string, nodes, {
    clusterName: String(values['cluster'] ?? clusterNameIn(words[0] as string) ?? 'synod'),
    hasFolders: values['folders'] === true,
    hosts,
    clients,
  });
  if (values['json'] === true) console.log(JSON.stringify(files));
  else
    for (const path of [
      files.ca,
      ...[...files.nodes, ...(files.clients ?? [])].flatMap(({ certificate, key }) => [certificate, key]),
    ])
      console.log(path);
  return EXIT_OK;
}

const DNS_NAME = /^(?=.{1,200}$)[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?(\.[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?)*$/i;

function parseNames(flag: '--hosts' | '--client', text: unknown): string[] {
  const names =
    text === undefined
      ? []
      : String(text)
          .split(',')
          .map((name) => name.trim());
  for (const name of names) {
    // Names that start with `synod-node-<id>` identify nodes, so a certificate with such a name could impersonate a
    // node.
    if (/^synod-node-\d/i.test(name))
      throw new FlagError(flag, `'${name}' is reserved for a node; choose another name`);
    if (isIP(name) === 0 ? DNS_NAME.test(name) : flag === '--hosts') continue;
    const expected = flag === '--hosts' ? 'a host name or an IP address' : 'a DNS name';
    throw new FlagError(flag, `expected ${expected}, got '${name.slice(0, 100)}'`);
  }
  return names;
}

/** @throws {FlagError} Unless `text` is a comma-separated list of distinct node ids. */
export function parseNodeIds(flag: string, text: string): number[] {
  const ids = text.split(',').map((word) => (/^\d{1,7}$/.test(word.trim()) ? Number(word) : 0));
  if (ids.every((id) => id >= 1 && id <= NODE_ID_MAX) && new Set(ids).size === ids.length) return ids;
  throw new FlagError(flag, `expected distinct ids from 1 to ${NODE_ID_MAX}, got '${text.slice(0, 100)}'`);
}
