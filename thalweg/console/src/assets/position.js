// Positions in a log, as the forms take and show them. The API reads a time without a zone as UTC, and the pages show local time.

import { h } from "./dom.js";
import { localOffsets, pad, time } from "./format.js";

/** The zone can change while a page is open. */
const zone = () => Intl.DateTimeFormat().resolvedOptions().timeZone;

/** The example of a time in a field's hint. */
export const TIME_HINT = "2026-01-31 12:00 (local)";

/** Adds the local offset to a time without a zone. Other positions stay as they are. @param {string | undefined} position */
export function zoned(position) {
  const text = position?.trim();
  if (!text || !/^@?\s*(\+?\d{4,6}-\d|\d{8}[T ])/i.test(text) || /(Z|UTC|\]|[T ]\d.*[+-]\d\d(:?\d\d){0,2})$/i.test(text)) return text;
  const parts = /^@?(\d{4})-(\d\d?)-(\d\d?)(?:[T ]+(\d\d?):(\d\d?)(?::(\d\d?)([.,]\d+)?)?)?$/i.exec(text);
  if (!parts) throw new Error(`“${text}” is not a local time such as 2026-01-31 12:00`);
  const [year, month, day, hour, minute, second] = parts.slice(1, 7).map((part) => Number(part ?? 0));
  const local = `${parts[1]}-${pad(month)}-${pad(day)}T${pad(hour)}:${pad(minute)}:${pad(second)}${parts[7] ?? ""}`;
  const times = localOffsets(Date.UTC(year, month - 1, day, hour, minute, second)).map((offset) => local + offset);
  if (!times.length) throw new Error(`The clocks of ${zone()} skip ${text}`);
  if (times.length > 1) throw new Error(`${text} occurs twice in ${zone()}; write ${times.join(" or ")}`);
  return times[0];
}

/** For a field that takes only a time, or a record's timestamp. @param {string} text */
export function zonedTime(text) {
  const position = zoned(text) ?? "";
  if (/^@?\d+$/.test(position)) return position.replace(/^@?/, "@");
  if (!/^@?\d{4}-/.test(position)) throw new Error(`“${text}” is not a local time such as 2026-01-31 12:00`);
  return position;
}

/** The time that a dry run's position stands for, if any. @param {{time_ms: Int64 | null}[]} rows */
export function resolvedTime([first]) {
  return typeof first?.time_ms === "number" && h("p", "", "The position is ", h("strong", "", time(first.time_ms)), ` in ${zone()}.`);
}

/** The parameter `offsets`, which holds a change to its preview. @param {{topic: string, topic_id?: string | null, partition: number, offset: Int64}[]} rows */
export function shownOffsets(rows) {
  const items = rows.map(({ topic, topic_id, partition, offset }) => `${JSON.stringify({ topic, topic_id, partition }).slice(0, -1)},"offset":${offset}}`);
  return items.length ? `[${items}]` : undefined;
}
