// Synod starts worker threads from its own files, so Vitest must not inline it although it is linked.
// biome-ignore lint/style/noDefaultExport: Vitest requires it
export default { test: { testTimeout: 60_000, hookTimeout: 60_000, server: { deps: { external: [/\/dist\//] } } } };
