// Formats numbers, sizes and times. An unknown value is a dash.

const UNKNOWN = '–';
const integers = new Intl.NumberFormat('en-US', { maximumFractionDigits: 0 });
const short = new Intl.NumberFormat('en-US', { maximumSignificantDigits: 3 });
const compact = new Intl.NumberFormat('en-US', { notation: 'compact', maximumSignificantDigits: 3 });
const ZONE_KEY = 'millrace-zone';
let isUtc = localStorage.getItem(ZONE_KEY) === 'utc';

/** @param {?number} value */
export const count = (value) => (value === null ? UNKNOWN : integers.format(value));

/** @param {number} value */
export const perSecond = (value) => `${compact.format(value)}/s`;

/** @param {number} fraction */
export const percent = (fraction) => `${Math.round(fraction * 100)}%`;

/**
 * @param {number} value
 * @param {string} noun
 */
export const plural = (value, noun) => `${count(value)} ${noun}${value === 1 ? '' : 's'}`;

/**
 * A size in the binary units of the commands.
 * @param {?number} value
 */
export function bytes(value) {
  if (value === null) return UNKNOWN;
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];
  let unit = 0;
  while (value >= 1023.5 * 1024 ** unit && unit < units.length - 1) unit++;
  const scaled = value / 1024 ** unit;
  return `${(scaled < 100 ? short : integers).format(scaled)} ${units[unit]}`;
}

/** @param {number} value */
export const byteRate = (value) => `${bytes(value)}/s`;

/** @param {number} us */
export function latency(us) {
  if (us < 999.5) return `${short.format(us)} µs`;
  return us < 999_500 ? `${short.format(us / 1e3)} ms` : `${short.format(us / 1e6)} s`;
}

/** @param {?number} ms */
export function age(ms) {
  if (ms === null) return UNKNOWN;
  const seconds = Math.round(ms / 1000);
  const [minutes, hours] = [Math.floor(seconds / 60), Math.floor(seconds / 3600)];
  if (ms < 10_000) return `${Math.round(ms / 100) / 10} s`;
  if (seconds < 120) return `${seconds} s`;
  if (minutes < 60) return `${minutes} min ${seconds % 60} s`;
  return hours < 48 ? `${hours} h ${minutes % 60} min` : `${count(Math.floor(hours / 24))} d ${hours % 24} h`;
}

/**
 * A configured time, as 7 d or 90 min.
 * @param {number} ms
 */
export function period(ms) {
  const unit = Object.entries({ d: 86_400_000, h: 3_600_000, min: 60_000, s: 1000 }).find(([, size]) => ms >= size && ms % size === 0);
  if (unit) return `${count(ms / unit[1])} ${unit[0]}`;
  return ms < 1000 ? `${ms} ms` : age(ms);
}

/** Whether times are shown and entered in UTC, instead of the browser's zone. */
export const showsUtc = () => isUtc;

/** Changes the zone, and remembers it. What is already shown must be drawn again. */
export function switchZone() {
  isUtc = !isUtc;
  localStorage.setItem(ZONE_KEY, isUtc ? 'utc' : 'local');
}

/** @param {number} ms */
const zoneOffsetMs = (ms) => (isUtc ? 0 : -new Date(ms).getTimezoneOffset() * 60_000);

/**
 * The zone at a time, as UTC or UTC+05:30. Abbreviations such as IST are ambiguous.
 * @param {number} ms
 * @param {number} [offsetMs]
 */
export function zoneName(ms, offsetMs = zoneOffsetMs(ms)) {
  return offsetMs ? `UTC${offsetMs < 0 ? '-' : '+'}${new Date(Math.abs(offsetMs)).toISOString().slice(11, 16)}` : 'UTC';
}

/**
 * A time without its zone, as 2025-01-31 14:05:09.123; empty if no date is that far away.
 * @param {number} ms
 */
export function wallClock(ms) {
  const shifted = new Date(ms + zoneOffsetMs(ms));
  return Number.isNaN(shifted.getTime()) ? '' : shifted.toISOString().replace('T', ' ').slice(0, -1);
}

/**
 * The time of an input's value, or null if it is empty.
 * @param {string} text
 */
export const parseWallClock = (text) => (text ? Date.parse(isUtc ? `${text}Z` : text) : null);

/**
 * A time with its zone, as 2025-01-31 14:05:09.123 UTC+01:00.
 * @param {number} ms
 */
export function timestamp(ms) {
  if (ms < 0) return UNKNOWN;
  const text = wallClock(ms);
  return text ? `${text} ${zoneName(ms)}` : String(ms);
}

/** @param {number} ms */
export const clock = (ms) => `${wallClock(ms).slice(11, 19)} ${zoneName(ms)}`;

/**
 * The sum of the known values.
 * @param {(?number)[]} values
 */
export function sum(values) {
  const known = values.filter((value) => value !== null);
  return known.length > 0 ? known.reduce((total, value) => total + value) : null;
}
