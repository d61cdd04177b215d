/** Forwards the budget to call-context.ts. */
export { commandBudget } from '../environment/command-budget.ts';
