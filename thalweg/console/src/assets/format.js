// Numbers, times and bytes as text.

/** @typedef {Int64 | null | undefined} Figure */

export const NONE = "–";
const grouped = new Intl.NumberFormat("en-US", { maximumFractionDigits: 1 });
export const compact = new Intl.NumberFormat("en-US", { notation: "compact", maximumSignificantDigits: 3 }).format;

/** @param {Figure} value */
export const count = (value) => (value === null || value === undefined ? NONE : grouped.format(value));

/** @param {Int64} value @param {string} noun */
export const plural = (value, noun) => `${count(value)} ${noun}${value === 1 ? "" : "s"}`;

/** @param {string} text */
export const sentence = (text) => text.replace(/^[a-z](?=[a-z]*( |$))/, (first) => first.toUpperCase());

/** @param {Figure} value */
export function bytes(value) {
  if (value === null || value === undefined) return NONE;
  const power = Math.min(5, Math.floor(Math.log2(Math.max(1, Number(value))) / 10));
  const scaled = Number(value) / 1024 ** power;
  return `${count(scaled < 100 ? scaled : Math.round(scaled))} ${["B", "KiB", "MiB", "GiB", "TiB", "PiB"][power]}`;
}

/** @param {Figure} value */
export const rate = (value) => (value === null || value === undefined ? NONE : `${bytes(value)}/s`);

/** @param {Figure} value milliseconds */
export function span(value) {
  if (value === null || value === undefined) return NONE;
  const ms = Number(value);
  const unit = Object.entries({ d: 86_400_000, h: 3_600_000, min: 60_000, s: 1_000 }).find(([, size]) => ms >= size);
  return unit ? `${count(ms / unit[1])} ${unit[0]}` : `${Math.round(ms)} ${ms ? "ms" : "s"}`;
}

/** Local time to the millisecond. @param {Figure} ms */
export function time(ms) {
  if (ms === null || ms === undefined || ms < 0) return NONE;
  const local = new Date(Number(ms) - new Date(Number(ms)).getTimezoneOffset() * 60_000);
  return Number.isNaN(local.getTime()) ? String(ms) : local.toISOString().replace("T", " ").slice(0, -1);
}
