/** Recognizes the built-in codecs, for which machines have faster paths. */
import { type Codec, json } from '../../api/codecs/codecs.ts';
import { structured } from '../../api/codecs/structured-codec.ts';

/** True for `json`, and for `json.of()` without a schema. */
export const isJsonCodec = (codec: Codec<unknown>): boolean =>
  codec.encode === json.encode && codec.decode === json.decode;

export const isBuiltinCodec = (codec: Codec<unknown>): boolean => isJsonCodec(codec) || codec === structured;
