/** The features that every handle offers, by name. */
import type { HandleFeature } from './feature.ts';
import { MACHINE_FEATURES } from './machine-features.ts';
import { RECIPE_FEATURES } from './recipe-features.ts';
import { STORE_FEATURES } from './store-features.ts';

export const HANDLE_FEATURES: Readonly<Record<string, HandleFeature>> = {
  ...STORE_FEATURES,
  ...RECIPE_FEATURES,
  ...MACHINE_FEATURES,
};
