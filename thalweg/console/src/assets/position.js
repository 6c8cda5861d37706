// Positions in a log, as the forms take and show them. The API reads a time without a zone as UTC, and the pages show local time.

import { h } from "./dom.js";
import { time } from "./format.js";

const ZONE = Intl.DateTimeFormat().resolvedOptions().timeZone;
const DAY_MS = 86_400_000;

/** The example of a time in a field's hint. */
export const TIME_HINT = "2026-01-31 12:00 (local)";

/** Adds the local offset to a time without a zone. Other positions stay as they are. @param {string | undefined} position */
export function zoned(position) {
  const text = position?.trim();
  if (!text || !/^@?\s*(\+?\d{4,6}-\d|\d{8}[T ])/i.test(text) || /(Z|UTC|\]|[T ]\d.*[+-]\d\d(:?\d\d){0,2})$/i.test(text)) return text;
  const parts = /^@?(\d{4})-(\d\d?)-(\d\d?)(?:[T ]+(\d\d?):(\d\d?)(?::(\d\d?)([.,]\d+)?)?)?$/i.exec(text);
  if (!parts) throw new Error(`${text} is not a local time such as 2026-01-31 12:00`);
  const [year, month, day, hour, minute, second] = parts.slice(1, 7).map((part) => Number(part ?? 0));
  const local = `${parts[1]}-${pad(month)}-${pad(day)}T${pad(hour)}:${pad(minute)}:${pad(second)}${parts[7] ?? ""}`;

  // Near a change of the clocks, none or both of the offsets before and after it can fit.
  const wallMs = Date.UTC(year, month - 1, day, hour, minute, second);
  const near = new Set([offsetMinutes(wallMs - DAY_MS), offsetMinutes(wallMs + DAY_MS)]);
  const fitting = [...near].filter((minutes) => offsetMinutes(wallMs - minutes * 60_000) === minutes);
  const times = fitting.map((minutes) => `${local}${minutes < 0 ? "-" : "+"}${pad(Math.abs(minutes) / 60)}:${pad(Math.abs(minutes) % 60)}`);
  if (!times.length) throw new Error(`The clocks of ${ZONE} skip ${text}`);
  if (times.length > 1) throw new Error(`${text} occurs twice in ${ZONE}; write ${times.join(" or ")}`);
  return times[0];
}

/** @param {number} ms */
const offsetMinutes = (ms) => -new Date(ms).getTimezoneOffset();

/** @param {number} number */
const pad = (number) => String(Math.floor(number)).padStart(2, "0");

/** The time that a dry run's position stands for, if any. @param {{time_ms: Int64 | null}[]} rows */
export function resolvedTime([first]) {
  return typeof first?.time_ms === "number" && h("p", "", "The position is ", h("strong", "", time(first.time_ms)), ` in ${ZONE}.`);
}

/** The parameter `offsets`, which holds a change to its preview. @param {{topic: string, topic_id?: string | null, partition: number, offset: Int64}[]} rows */
export function shownOffsets(rows) {
  const items = rows.map(({ topic, topic_id, partition, offset }) => `${JSON.stringify({ topic, topic_id, partition }).slice(0, -1)},"offset":${offset}}`);
  return items.length ? `[${items}]` : undefined;
}
