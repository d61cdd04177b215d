/** Formats numbers, sizes and times for the page. */
const zone = new Intl.DateTimeFormat([], { timeZoneName: 'short' })
  .formatToParts()
  .find(({ type }) => type === 'timeZoneName');

/** Stands for a figure that the node cannot know. */
export const DASH = '–';
export const ZONE = zone?.value ?? '';
export const clock = new Intl.DateTimeFormat('en-GB', { hour: '2-digit', minute: '2-digit', second: '2-digit' });
export const hour = new Intl.DateTimeFormat('en-GB', { hour: '2-digit', minute: '2-digit' });
export const whole = new Intl.NumberFormat('en-US');

export function orDash(value: number | null | undefined, format: (value: number) => string): string {
  return value === null || value === undefined ? DASH : format(value);
}

export function counted(count: number, noun: string): string {
  return `${whole.format(count)} ${noun}${count === 1 ? '' : 's'}`;
}

export function milliseconds(value: number): string {
  return `${value.toFixed(value < 1 ? 2 : value < 10 ? 1 : 0)} ms`;
}

export function short(value: number): string {
  return scaled(value, SHORT) ?? String(value);
}

/** The space before the unit does not break. */
export function bytes(value: number): string {
  return (scaled(value, BYTES) ?? `${Math.round(value / 1000)} kB`).replace(' ', '\u00a0');
}

export function ago(ms: number): string {
  const past = Math.max(0, Math.round(ms / 1000));
  if (past < 90) return `${past} s`;
  if (past < 5400) return `${Math.round(past / 60)} min`;
  return past < 2 * DAY_S ? `${Math.round(past / 3600)} h` : `${Math.round(past / DAY_S)} days`;
}

const DAY_S = 86_400;
const SHORT: readonly [number, string][] = [
  [1e9, 'G'],
  [1e6, 'M'],
  [1e3, 'k'],
];
const BYTES: readonly [number, string][] = [
  [1e12, ' TB'],
  [1e9, ' GB'],
  [1e6, ' MB'],
];

function scaled(value: number, units: readonly [number, string][]): string | undefined {
  const unit = units.find(([size]) => value >= size);
  return unit && `${Number((value / unit[0]).toPrecision(3))}${unit[1]}`;
}
