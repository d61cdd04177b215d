/**
 * The entry point `synod/testing`: a test cluster whose time can be advanced, and fault simulation for user machines.
 *
 * @module synod/testing
 */

export {
  type Fault,
  type Random,
  type SimulateCalls,
  type SimulateOptions,
  type SimulateReport,
  simulate,
} from './simulate.ts';
export { openTestCluster, type TimeMachine } from './test-cluster.ts';
