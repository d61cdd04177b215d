/** Transfers of leadership in tests. An election or a return to the preferred leader can begin at any moment. */
import { until } from './until.ts';

/** Repeats `request`, which calls `transferLeadership`, for as long as it finds no leader to ask. */
export function whenLed(request: () => void): Promise<void> {
  return until(() => {
    try {
      request();
      return true;
    } catch (error) {
      if ((error as { code?: string }).code === 'ERR_SYNOD_NO_LEADER') return false;
      throw error;
    }
  });
}
