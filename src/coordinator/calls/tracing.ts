/** The tracer is in api/tracing.ts, where remote clients reach it too. */
export { isTraced } from '../../api/tracing.ts';
