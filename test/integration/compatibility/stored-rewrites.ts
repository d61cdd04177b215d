/** The programs behind the fixture of stored-rewrites.test, which use options that no longer exist. */
export const FORMS = ['plain', 'store'] as const;
export type Form = (typeof FORMS)[number];

const HANDLERS = {
  plain: 'init: () => ({ sum: 0 }), apply: (state, n) => (state.sum += n), query: (state) => state.sum',
  store: `state: 'store', query: (state) => state.get('sum'),
    apply(state, n) { state.put('sum', (state.get('sum') ?? 0) + n); return state.get('sum'); }`,
};

/** The function that converts version 1 to version 2. */
export const CONVERSIONS = {
  plain: '(state) => ({ sum: state.sum * 100 })',
  store: "(state) => state.put('sum', state.get('sum') * 100)",
};

/** Returns the argument of `defineMachine`, without its braces. */
export const fieldsOf = (form: Form, version: number, more = ''): string =>
  `name: 'sums', version: ${version}, ${HANDLERS[form]}, ${more}`;

export const amount = (value: number): Uint8Array => new Uint8Array(BigInt64Array.of(BigInt(value)).buffer);
