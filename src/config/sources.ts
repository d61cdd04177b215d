/**
 * Converts command-line flags and environment variables into the maps of setting values that `resolveSettings` merges.
 * Their text is parsed according to each setting's type. An empty environment variable counts as unset.
 */
import { SynodError } from '../base/errors.ts';
import { suggestName } from '../base/suggest.ts';
import { type Given, type Layer, PROTECTIONS } from './resolve.ts';
import { flagOf, SETTINGS, type Setting, variableOf } from './settings.ts';

const PREFIX = 'SYNOD_';
/**
 * The environment variables that Synod uses for purposes other than settings. They must not be reported as misspelled
 * settings.
 */
const OTHER_VARIABLES = ['SYNOD_CONFIG', 'SYNOD_CONTRACTS', 'SYNOD_THREAD_OPTIONS', 'SYNOD_TOKEN', 'SYNOD_URL'];

/**
 * Kubernetes injects variables for every service into every container. A service named synod-tls yields
 * SYNOD_TLS_PORT=tcp://10.0.0.9:7101, SYNOD_TLS_SERVICE_HOST and more. These must not count as misspelled settings.
 */
const OF_SERVICES = /_SERVICE_(HOST|PORT(_\w+)?)$|_PORT_\d+_(TCP|UDP|SCTP)(_\w+)?$/;
const SERVICE_ADDRESS = /^(tcp|udp|sctp):\/\//;
/**
 * A setting is suggested as the correction of an unknown environment variable only if the setting's name has at least
 * this many characters. Shorter names resemble too many others: SYNOD_UID is not a misspelled SYNOD_ID.
 */
const SUGGESTION_LENGTH_MIN = 4;

export type Environment = Readonly<Record<string, string | undefined>>;

/** Parses the values of command-line flags. `texts` holds the unparsed values, keyed by setting name. */
export function layerOfFlags(settings: readonly Setting[], texts: Readonly<Record<string, unknown>>): Layer {
  const layer = new Map<string, Given>();
  for (const { name, parse } of settings) {
    const text = Object.hasOwn(texts, name) ? texts[name] : undefined;
    if (typeof text === 'string') layer.set(name, { value: parse?.(text), source: `flag ${flagOf(name)}` });
  }
  return layer;
}

/**
 * Reads settings from the SYNOD_* environment variables. Throws ERR_SYNOD_CONFIG if a variable looks like a misspelled
 * setting, and ignores other unknown variables.
 */
export function layerOfEnvironment(settings: readonly Setting[], environment: Environment): Layer {
  const layer = new Map<string, Given>();
  for (const { name, parse } of settings) {
    const text = environment[variableOf(name)];
    if (text === undefined || parse === undefined || (text === '' && !PROTECTIONS.includes(name))) continue;
    layer.set(name, { value: text === '' ? undefined : parse(text), source: `environment ${variableOf(name)}` });
  }
  const known = [...SETTINGS.map(({ name }) => variableOf(name)), ...OTHER_VARIABLES];
  for (const [variable, text] of Object.entries(environment)) {
    const isOurs = variable.startsWith(PREFIX) && !OF_SERVICES.test(variable) && !SERVICE_ADDRESS.test(text ?? '');
    if (isOurs && !known.includes(variable)) refuseMisspelt(variable, known);
  }
  return layer;
}

function refuseMisspelt(variable: string, known: readonly string[]): void {
  const bare = (name: string): string => name.slice(PREFIX.length);
  const near = suggestName(bare(variable), known.map(bare));
  if (near === undefined || near.length < SUGGESTION_LENGTH_MIN) return;
  throw new SynodError('ERR_SYNOD_CONFIG', `${variable} (environment): unknown option; did you mean ${PREFIX}${near}?`);
}
