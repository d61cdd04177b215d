/** Tells which bytes a machine's codec writes, so that data is never opened or replicated with another codec. */
import { type Codec, isSchemaError } from '../../api/codecs/codecs.ts';
import { structured } from '../../api/codecs/structured-codec.ts';
import type { MachineIdentity } from '../../api/machine-identity.ts';

const PROBE = { synod: [1, 'a', null] };

/**
 * A codec is judged by what it does, because wrapping `json` or giving it a schema does not change its bytes. Returns
 * undefined for a custom codec that takes only values of its own type.
 */
export function codecFormat(codec: Codec<unknown> | undefined, builtinName: string | null): MachineIdentity['codec'] {
  if (codec === undefined || builtinName === 'json') return 'json';
  if (builtinName === 'structured') return 'structured';
  try {
    const bytes = Buffer.from(codec.encode(structuredClone(PROBE)));
    return bytes.toString() === JSON.stringify(PROBE)
      ? 'json'
      : bytes.equals(structured.encode(PROBE))
        ? 'structured'
        : 'custom';
  } catch (error) {
    // Only `json.of(schema)` throws this.
    return isSchemaError(error) ? 'json' : undefined;
  }
}
