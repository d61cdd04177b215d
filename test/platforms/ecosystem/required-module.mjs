// A handler loads this module with `require`, for which Node.js makes promises.
export const fee = 1;
