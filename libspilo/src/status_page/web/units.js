// @ts-check
// Numbers as text for people.

/** @param {number} count */
export function bytes(count) {
  const units = ['B', 'kB', 'MB', 'GB', 'TB'];
  const power = Math.min(Math.floor(Math.log2(Math.max(count, 1)) / 10), units.length - 1);
  const value = count / 1024 ** power;
  return `${value.toFixed(power > 0 && value < 10 ? 1 : 0)} ${units[power]}`;
}

/** @param {number} ms */
export function age(ms) {
  const seconds = Math.max(Math.round(ms / 1000), 0);
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 120 * 60) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 48 * 3600) return `${Math.floor(seconds / 3600)} h`;
  return `${Math.floor(seconds / 86400)} days`;
}

/** @param {number} ms */
export function duration(ms) {
  if (ms < 1000) return `${ms} ms`;
  return ms < 60000 ? `${(ms / 1000).toFixed(2)} s` : age(ms);
}

/**
 * The time in the browser's zone. It has a date unless that is the date of `now`.
 * @param {number} time
 * @param {number} now
 */
export function clock(time, now) {
  /** @param {number} at */
  const local = (at) => new Date(at - new Date(at).getTimezoneOffset() * 60000).toISOString();
  const [date, rest] = local(time).split('T');
  return (local(now).startsWith(date) ? '' : `${date} `) + rest.slice(0, 8);
}
