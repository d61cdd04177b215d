/** The loads of a service with three instances, each of which embeds a node and has callers of its own. */

export const INSTANCES = 3;

/** The cases of one deployment share their processes, and so their warm-up. */
export const DEPLOYMENTS = ['store', 'wallet', 'grants'] as const;
export type Deployment = (typeof DEPLOYMENTS)[number];

/** The callers of all instances together, or the calls per second that arrive whether or not earlier ones have ended. */
export type Pace = { callers: number } | { perSecond: number };

export interface Load {
  /** One in this many calls writes, and the others read. */
  writeEvery: number;
  isSkewed: boolean;
  pace: Pace;
}

export interface ServiceCase extends Load {
  name: string;
  title: string;
  deployment: Deployment;
}

export const USUAL_CALLERS = 48;

const MIXES: readonly (Omit<ServiceCase, 'pace'> & { perSecond: number })[] = [
  { name: 'put', title: 'put', deployment: 'store', writeEvery: 1, isSkewed: false, perSecond: 1000 },
  { name: 'mix', title: '95 % gets, skewed', deployment: 'store', writeEvery: 20, isSkewed: true, perSecond: 2000 },
  {
    name: 'wallet',
    title: 'a machine, with ids',
    deployment: 'wallet',
    writeEvery: 1,
    isSkewed: false,
    perSecond: 1000,
  },
  {
    name: 'queries',
    title: 'a machine, 80 % queries',
    deployment: 'wallet',
    writeEvery: 5,
    isSkewed: false,
    perSecond: 1000,
  },
  {
    name: 'grants',
    title: '95 % lease gets, skewed',
    deployment: 'grants',
    writeEvery: 20,
    isSkewed: true,
    perSecond: 2000,
  },
];

export const SERVICE_CASES: readonly ServiceCase[] = MIXES.flatMap(({ name, title, perSecond, ...mix }) => [
  ...[3, USUAL_CALLERS, 255].map((callers) => ({
    ...mix,
    name: `${name}-${callers}`,
    title: `${title}, ${callers} callers`,
    pace: { callers },
  })),
  {
    ...mix,
    name: `${name}-rate`,
    title: `${title}, ${perSecond.toLocaleString('en-US')} a second`,
    pace: { perSecond },
  },
]);

/** The first rows of the default run. */
export const HEADLINE_SERVICE_CASES: readonly ServiceCase[] = SERVICE_CASES.filter(({ name }) =>
  ['put', 'mix', 'wallet'].some((mix) => name === `${mix}-${USUAL_CALLERS}`),
).map((one) => ({ ...one, name: `service-${one.name}` }));
