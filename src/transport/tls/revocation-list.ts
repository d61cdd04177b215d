/**
 * Reads the issuer, the next update and the serial numbers of revocation lists (RFC 5280), for which Node.js has no
 * parser. The input must have passed OpenSSL, which also verifies the signatures during each handshake.
 */

export interface RevocationList {
  /** The issuer's name, in a form that serves only for comparison. */
  issuer: string;
  /** The time of the next update in milliseconds since 1970, or Infinity if the list has none. */
  end: number;
  serials: ReadonlySet<string>;
}

/** One DER element. */
interface Element {
  tag: number;
  body: Buffer;
}

const LIST = /-----BEGIN X509 CRL-----[^-]*-----END X509 CRL-----/g;
const INTEGER = 0x02;
const UTC_TIME = 0x17;
const GENERALIZED_TIME = 0x18;
const SEQUENCE = 0x30;
const CERTIFICATE_VERSION = 0xa0;
const CONSTRUCTED_BIT = 0x20;
const LONG_LENGTH_BIT = 0x80;

/** Returns each PEM block of a file. Node.js reads only the first list of a text, so it needs them as an array. */
export function splitLists(text: string): string[] {
  return text.match(LIST) ?? [];
}

export function parseList(pem: string): RevocationList {
  const fields = signedFields(Buffer.from(pem.replace(/-----[^-]+-----/g, ''), 'base64'), INTEGER);
  const [_algorithm, issuer, _thisUpdate, ...optional] = fields;
  const nextUpdate = optional.find(({ tag }) => tag === UTC_TIME || tag === GENERALIZED_TIME);
  const entries = optional.find(({ tag }) => tag === SEQUENCE);
  const serials =
    entries === undefined ? [] : split(entries.body).map(({ body }) => split(body)[0].body.toString('hex'));
  return {
    issuer: formatName(issuer),
    end: nextUpdate === undefined ? Number.POSITIVE_INFINITY : parseTime(nextUpdate),
    serials: new Set(serials),
  };
}

/** Returns the issuer and the serial number by which a list would name this DER-encoded certificate. */
export function listingOf(certificate: Buffer): { issuer: string; serial: string } {
  const [serial, _algorithm, issuer] = signedFields(certificate, CERTIFICATE_VERSION);
  return { issuer: formatName(issuer), serial: serial.body.toString('hex') };
}

/** Returns the fields of the signed part of a certificate or list, without its optional version. */
function signedFields(der: Buffer, versionTag: number): Element[] {
  const fields = split(split(split(der)[0].body)[0].body);
  return fields[0].tag === versionTag ? fields.slice(1) : fields;
}

function split(bytes: Buffer): Element[] {
  const elements: Element[] = [];
  for (let at = 0; at < bytes.length;) {
    const short = bytes.readUInt8(at + 1);
    const lengthBytes = short < LONG_LENGTH_BIT ? 0 : short - LONG_LENGTH_BIT;
    const start = at + 2 + lengthBytes;
    const end = start + (lengthBytes === 0 ? short : bytes.readUIntBE(at + 2, lengthBytes));
    elements.push({ tag: bytes[at], body: bytes.subarray(start, end) });
    at = end;
  }
  return elements;
}

/** As in OpenSSL, names are equal regardless of their string types, their case and repeated spaces. */
function formatName({ tag, body }: Element): string {
  if ((tag & CONSTRUCTED_BIT) !== 0) return `(${split(body).map(formatName).join()})`;
  return body.toString('latin1').toLowerCase().replace(/ +/g, ' ').trim();
}

function parseTime({ tag, body }: Element): number {
  const text = body.toString('latin1');
  const century = tag === GENERALIZED_TIME ? '' : text < '50' ? '20' : '19';
  return Date.parse((century + text).replace(/^(\d{4})(\d\d)(\d\d)(\d\d)(\d\d)(\d\d).*/, '$1-$2-$3T$4:$5:$6Z'));
}
