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

/** The characters of a time that each precision leaves out. */
const CUTS = { ms: 0, s: 4, min: 7 };
const DAY_MS = 86_400_000;

/** Local time. In the hour that occurs twice it has its offset, so that it can be pasted. @param {Figure} ms @param {keyof typeof CUTS} [precision] */
export function time(ms, precision = "ms") {
  if (ms === null || ms === undefined || ms < 0) return NONE;
  const minutes = offsetMinutes(Number(ms));
  const local = new Date(Number(ms) + minutes * 60_000);
  if (Number.isNaN(local.getTime())) return String(ms);
  const text = local.toISOString().replace("T", " ").slice(0, -1 - CUTS[precision]);
  return localOffsets(local.getTime()).length > 1 ? text + offsetText(minutes) : text;
}

/** Makes the UTC times in a message local, and drops the hint that is meant for a terminal. @param {string} text */
export const localTimes = (text) =>
  text.replace(" (the command line's times are UTC)", "").replace(/(?<=\b(?:at|since) )\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ/g, (utc) => time(Date.parse(utc), "s"));

/** The offsets with which the local clocks show this reading: none or two near a change of the clocks. @param {number} wallMs */
export function localOffsets(wallMs) {
  const near = new Set([offsetMinutes(wallMs - DAY_MS), offsetMinutes(wallMs + DAY_MS)]);
  return [...near].filter((minutes) => offsetMinutes(wallMs - minutes * 60_000) === minutes).map(offsetText);
}

/** @param {number} ms */
const offsetMinutes = (ms) => -new Date(ms).getTimezoneOffset();

/** @param {number} minutes */
const offsetText = (minutes) => `${minutes < 0 ? "-" : "+"}${pad(Math.abs(minutes) / 60)}:${pad(Math.abs(minutes) % 60)}`;

/** @param {number} number */
export const pad = (number) => String(Math.floor(number)).padStart(2, "0");
