/**
 * The arithmetic of INCRBYFLOAT. It is exact, and rounds to 17 decimals as Redis does. Doubles would turn 0.1 + 0.2
 * into 0.30000000000000004, and Redis's `long double` differs between processors.
 */
import { reject } from './replies.ts';

const DECIMALS = 17;
/** Redis's limits: the longest number that it parses, and the largest exponent of a `long double`. */
const TEXT_BYTES_MAX = 5120;
const EXPONENT_MAX = 4932;
const NOT_A_FLOAT = 'ERR value is not a valid float';
const NOT_FINITE = 'ERR increment would produce NaN or Infinity';

/** The number `digits` × 10^`exponent`. */
interface Decimal {
  digits: bigint;
  exponent: number;
}

/** Returns undefined for an infinity. */
function parse(text: string): Decimal | undefined {
  if (/^[+-]?inf(?:inity)?$/i.test(text)) return undefined;
  const match = text.length < TEXT_BYTES_MAX ? /^([+-]?)(?=\.?\d)(\d*)(?:\.(\d*))?(?:e([+-]?\d+))?$/i.exec(text) : null;
  const [, sign, whole, fraction = '', exponent = '0'] = match ?? reject(NOT_A_FLOAT);
  if (Math.abs(Number(exponent)) > EXPONENT_MAX) reject(NOT_A_FLOAT);
  return { digits: BigInt(`${sign}${whole}${fraction}`), exponent: Number(exponent) - fraction.length };
}

export function decimalSum(left: string, right: string): string {
  const [a, b] = [parse(left), parse(right)];
  if (a === undefined || b === undefined) reject(NOT_FINITE);
  const least = Math.min(a.exponent, b.exponent, -DECIMALS);
  const sum = a.digits * 10n ** BigInt(a.exponent - least) + b.digits * 10n ** BigInt(b.exponent - least);
  const unit = 10n ** BigInt(-DECIMALS - least);
  const rounded = ((sum < 0n ? -sum : sum) + unit / 2n) / unit;
  const digits = `${rounded}`.padStart(DECIMALS + 1, '0');
  if (digits.length - DECIMALS > EXPONENT_MAX + 1) reject(NOT_FINITE);
  const fraction = digits.slice(-DECIMALS).replace(/0+$/, '');
  return `${sum < 0n && rounded > 0n ? '-' : ''}${digits.slice(0, -DECIMALS)}${fraction && '.'}${fraction}`;
}
