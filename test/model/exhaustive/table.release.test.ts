/** Searches the larger scopes, and compares the results with their rows in PROTOCOL.md. */
import { searchScopes } from './table.ts';

searchScopes('release');
