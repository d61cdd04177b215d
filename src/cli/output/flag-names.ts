/** The engine's messages name settings as options of `openNode`. `synod node` shows the flags instead. */
import { flagOf } from '../../config/settings.ts';

const SWITCH = /(?<![\w.])(bootstrap|reshard|join|(?:client\.)?insecure): true\b/g;

export function withFlagNames(text: string): string {
  return text
    .replace(/\bshards: (\d+)(?= and reshard: )/g, '--shards $1')
    .replace(SWITCH, (_, name: string) => flagOf(name))
    .replaceAll("reshard: 'rolling'", '--reshard=rolling')
    .replaceAll("lostReplicas: 'rejoin'", '--lost-replicas rejoin');
}
