// Browsing, searching and tailing a topic. The search is kept in the address, so that it can be shared.

import { ApiError, post } from "../api.js";
import { bar, button, checkbox, command, empty, failure, field, fill, h, input, muted, notices, select } from "../dom.js";
import { bytes, count, plural, span, time } from "../format.js";
import { card, pageSignal } from "../panel.js";
import { zonedTime } from "../position.js";
import { Table } from "../table.js";
import { download } from "./download.js";
import { keyPreview, outcome, preview, showRecord } from "./record.js";

const TAIL_ROWS_MAX = 500;
/** A search pauses when it has found this many records. */
const PAGE_COUNT = 50;

/** @param {string} topic */
export function records(topic) {
  const page = pageSignal();
  const tail = button("Live tail", () => search(tail.ariaPressed !== "true"));
  const save = button("Download", () => {
    const given = form.reportValidity() && read();
    if (given) download(topic, given, isFiltered(given), hasSchemas);
  });
  const { form, parameters } = searchForm([tail, save]);
  const [notes, results, status, footer] = [h("div", ""), h("div", "records"), h("div", "pager"), h("div", "")];
  const element = card("", form, notes, results, status, footer);
  const table = new Table({ pageSize: Number.MAX_SAFE_INTEGER });
  let current = new AbortController();
  let hasSchemas = false;

  /** The form's parameters, unless it has a time that is refused. */
  function read() {
    try {
      return parameters();
    } catch (error) {
      current.abort();
      tail.ariaPressed = element.ariaBusy = "false";
      fill(notes, failure(error));
      [results, status, footer].forEach((part) => fill(part));
    }
  }

  /** @param {boolean} isLive */
  function search(isLive) {
    const wasLive = tail.ariaPressed === "true";
    current.abort();
    current = new AbortController();
    tail.ariaPressed = String(isLive);
    element.ariaBusy = "false";
    if (wasLive && !isLive) return fill(status, muted("The live tail is stopped"));
    const given = read();
    if (!given) return;
    const signal = AbortSignal.any([page, current.signal]);
    const query = { topic, ...given, ...(isLive && { from: undefined, to: undefined, limit: 100 }) };
    const isSearch = isFiltered(query);
    /** @type {KafkaRecord[]} */
    let rows = [];
    let [scanned, stepCount, totalCount] = [0, 0, 0];
    /** @type {string | undefined} */
    let findings;
    /** What any step has left out is missing from the whole result. */
    const allNotes = new Set();

    /** Makes one request, and shows its notes and its command. @param {Values} position @param {AbortSignal} until */
    const step = async (position, until) => {
      const { data, ...reply } = await post("topic/consume", { ...query, ...position, findings }, until);
      rows = isLive ? [...data.records, ...rows].slice(0, TAIL_ROWS_MAX) : [...rows, ...data.records];
      totalCount += data.records.length;
      [scanned, findings, stepCount] = [scanned + data.scanned, data.findings, stepCount + 1];
      hasSchemas ||= data.records.some(({ key, value }) => key?.schema?.json || value?.schema?.json);

      // The notes and the command depend on the schemas of the records that were read.
      if (isLive && (data.scanned || !scanned)) allNotes.clear();
      reply.notes.forEach((note) => allNotes.add(note));
      fill(notes, notices([...allNotes, ...data.warnings]));
      if (data.scanned || !scanned) fill(footer, command(reply.command));
      return data;
    };
    /** @param {string} otherwise */
    const showRows = (otherwise) => fill(results, rows.length ? table.show(rows, columns(topic, rows)) : empty(otherwise));
    /** @param {Child[]} more */
    const facts = (...more) =>
      [`${totalCount > rows.length ? `The last ${count(rows.length)} of ` : ""}${plural(totalCount, "record")}, ${query.from ? "oldest" : "newest"} first`, isSearch && `${count(scanned)} searched`, ...more].filter(Boolean).join(" · ");
    /** @param {unknown} error */
    const showFailure = (error) => {
      fill(notes, failure(error));
      if (!stepCount) [results, status, footer].forEach((part) => fill(part));
    };

    let skipped = 0;
    /** @param {string} [since] */
    const follow = async (since) => {
      if (signal.aborted) return;
      if (document.hidden) return void setTimeout(follow, 1_000, since);
      try {
        const data = await step({ since }, signal);
        const isSettled = await settle(rows, query, signal);
        if (since) skipped += Number(data.remaining);
        if (data.records.length || isSettled || !rows.length) showRows("Waiting for records");
        fill(status, muted(facts(skipped && `${plural(skipped, "offset")} skipped to keep up`, data.partial && "stopped at the search limit")));
        setTimeout(follow, 1_000, data.ends);
      } catch (error) {
        if (signal.aborted) return;
        showFailure(error);
        if (error instanceof ApiError && error.status >= 400 && error.status <= 404) tail.ariaPressed = "false";
        else setTimeout(follow, 1_000, since);
      }
    };

    /** @type {string | undefined} */
    let cursor;
    /** @type {number | undefined} */
    let remaining;
    /** Makes steps until a page of records is found, the topic is read, or the user stops it. */
    const load = async () => {
      const stopping = new AbortController();
      const progress = searchProgress(() => stopping.abort());
      element.ariaBusy = "true";
      if (isSearch) fill(status, progress.parts);
      if (isSearch && !rows.length) showRows("Searching…");

      let [foundCount, isPartial] = [0, true];
      try {
        while (isPartial && foundCount < PAGE_COUNT) {
          const data = await step({ cursor }, AbortSignal.any([signal, stopping.signal]));
          [cursor, remaining, isPartial] = [data.cursor, Number(data.remaining), data.partial];
          foundCount += data.records.length;
          if (data.records.length) showRows("");
          progress.show(facts(), scanned, remaining);
        }
      } catch (error) {
        if (signal.aborted) return;
        if (!stopping.signal.aborted) showFailure(error);
      }

      const hadFocus = status.contains(document.activeElement);
      element.ariaBusy = "false";
      if (!stepCount && !stopping.signal.aborted) return;
      const isComplete = remaining === 0;
      const none = `${isSearch ? "No matching records" : "No records"}${allNotes.size ? " in what could be read" : ""}`;
      if (!rows.length) showRows(isComplete ? none : "The search is not finished");
      const more = button(isSearch ? "Continue search" : "Load more", () => element.ariaBusy === "true" || load());
      fill(status, muted(facts(remaining && `${plural(remaining, "offset")} left`, stopping.signal.aborted && "stopped")), !isComplete && more);
      if (hadFocus) more.focus({ preventScroll: true });
    };

    if (isLive) follow();
    else load();
  }

  form.onsubmit = (event) => {
    event.preventDefault();
    const query = read();
    if (!query) return;
    // With their offsets, the times mean the same to a reader in another zone.
    const times = new Map([["time", query.from], ["until", query.to]]);
    const given = [...new FormData(form)].filter(([, value]) => value).map(([name, value]) => [name, times.get(name) ?? String(value)]);
    history.replaceState(null, "", `${location.hash.split("?")[0]}?${new URLSearchParams(given)}`);
    tail.ariaPressed = "false";
    search(false);
  };
  addEventListener("changed", () => tail.ariaPressed === "true" || search(false), { signal: page });
  search(false);
  return element;
}

/** @param {{to?: string, key?: string, contains?: string, matches?: string, where?: string}} query */
const isFiltered = ({ to, key, contains, matches, where }) => Boolean(to || key || contains || matches || where);

/** The status of a running search. Its button stays in place, so that a step cannot swallow a click. @param {() => void} stop */
function searchProgress(stop) {
  const [text, meter] = [muted("Searching…"), h("span", "progress", bar(0))];
  /** @type {{ms: number, remaining: number} | undefined} */
  let first;
  /** @param {string} facts @param {number} scanned @param {number} remaining */
  const show = (facts, scanned, remaining) => {
    first ??= { ms: performance.now(), remaining };
    const rate = (first.remaining - remaining) / (performance.now() - first.ms);
    const left = rate > 0 ? ` · about ${span(Math.ceil(remaining / rate / 1_000) * 1_000)} left` : "";
    const share = scanned / (scanned + remaining) || 0;
    text.textContent = `${facts} · ${Math.floor(100 * share)}%${left}`;
    fill(meter, bar(share));
  };
  return { parts: [text, meter, button("Stop", stop)], show };
}

/**
 * Reads the rows whose transaction had no outcome again, and returns whether one has changed.
 * @param {KafkaRecord[]} rows newest first @param {Values} query @param {AbortSignal} signal
 */
async function settle(rows, query, signal) {
  const undecided = rows.filter(({ transaction }) => transaction?.state === "open" || transaction?.state === "pending");
  if (!undecided.length) return false;
  const oldest = new Map(undecided.map(({ partition, offset }) => [partition, `"${partition}":${offset}`]));
  const { data } = await post("topic/consume", { ...query, from: "latest", cursor: `{${[...oldest.values()]}}`, limit: 200 }, signal);
  const place = (/** @type {KafkaRecord} */ { partition, offset }) => `${partition}:${offset}`;
  const now = new Map(data.records.map((record) => [place(record), record.transaction]));
  const changed = undecided.filter((row) => now.has(place(row)) && now.get(place(row))?.state !== row.transaction?.state);
  for (const row of changed) row.transaction = now.get(place(row)) ?? null;
  return changed.length > 0;
}

/** @param {Child} tools */
function searchForm(tools) {
  const saved = new URLSearchParams(location.hash.split("?")[1]);
  /** @type {typeof input} */
  const box = (name, properties) => input(name, { ...properties, value: saved.get(name) ?? "" });
  const start = select("start", ["Newest", "Oldest", "Offset", "Time"], saved.get("start"));
  const offset = box("offset", { required: true, pattern: "\\d+", inputMode: "numeric", size: 12 });
  const at = box("time", { required: true, placeholder: "2026-01-31 12:00", size: 24 });
  const until = box("until", { placeholder: "None", title: "Such as 2026-01-31 12:00", size: 24 });
  const partition = box("partition", { pattern: "\\d+", inputMode: "numeric", placeholder: "All", size: 5 });
  const key = box("key", { placeholder: "Text or integer", size: 14 });
  const contains = box("contains", { type: "search", placeholder: "Text in the key, value or headers" });
  const where = box("where", { type: "search", placeholder: "log.level == error or status >= 500" });
  const regex = checkbox("regex", "Contains a regular expression", saved.has("regex"));
  const uncommitted = checkbox("uncommitted", "Aborted and open too", saved.has("uncommitted"));
  const place = h("div", "outcome");
  const showPlace = () => fill(place, start.value === "Offset" && field("Offset", offset), start.value === "Time" && field("Local time", at));
  start.onchange = showPlace;
  showPlace();
  const filters = [field("End at local time", until), field("Partition", partition), field("Key", key), field("Contains", contains), field("JSON fields of the value", where)];
  const parameters = () => ({
    from: start.value === "Time" ? zonedTime(at.value) : { Oldest: "earliest", Offset: offset.value }[start.value],
    to: until.value.trim() ? zonedTime(until.value) : undefined,
    partition: partition.value || undefined,
    key: key.value || undefined,
    contains: (!regex.querySelector(":checked") && contains.value) || undefined,
    matches: (regex.querySelector(":checked") && contains.value) || undefined,
    where: where.value.trim() || undefined,
    committed: !uncommitted.querySelector(":checked"),
  });
  // A narrow window folds the other fields away, unless they are in use.
  const more = button("Filters", () => (more.ariaExpanded = String(more.ariaExpanded !== "true")), "narrow");
  more.ariaExpanded = String(start.value !== "Newest" || ["until", "partition", "key", "regex", "where", "uncommitted"].some((name) => saved.has(name)));
  const actions = h("div", "actions", regex, uncommitted, more, h("button", "", "Search"), tools);
  const form = h("form", "toolbar search", field("Start at", start), place, filters, actions);
  form.addEventListener("invalid", () => (more.ariaExpanded = "true"), true);
  return { form, parameters };
}

/** @param {string} topic @param {KafkaRecord[]} rows @returns {import("../table.js").Column<KafkaRecord>[]} */
function columns(topic, rows) {
  const open = (/** @type {KafkaRecord} */ row) =>
    button(time(row.time_ms), () => showRecord(topic, row), "open", `Partition ${row.partition}, offset ${row.offset}`);
  return [
    { name: "Local time", show: open },
    { name: "Partition", show: (row) => row.partition, className: "figure partition" },
    { name: "Offset", show: (row) => row.offset, className: "figure offset" },
    ...(rows.some((row) => row.transaction) ? [{ name: "Transaction", show: outcome }] : []),
    { name: "Key", show: (row) => keyPreview(row.key), className: "key mono" },
    { name: "Value", show: (row) => preview(row.value), className: "value mono" },
    { name: "Size", show: (row) => bytes(row.value?.size), className: "figure wide" },
  ];
}
