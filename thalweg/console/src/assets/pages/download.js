// Saves the records of a search as a file, in the format of `topic consume --json`.

import { act } from "../action.js";
import { post } from "../api.js";
import { checkbox, field, h, input, notices, prose } from "../dom.js";
import { bytes, plural } from "../format.js";
import { TIME_HINT, zoned } from "../position.js";

/** The browser holds the whole file until it is saved. */
const BYTES_MAX = 256 << 20;

/** @param {string} topic @param {{from?: string}} search @param {boolean} isFiltered @param {boolean} hasSchemas */
export function download(topic, search, isFiltered, hasSchemas) {
  // No command selects by the decoded records and prints the raw ones.
  const hasCommand = (/** @type {Values} */ { decode }) => Boolean(decode) || !(isFiltered && hasSchemas);
  const from = input("from", { required: true, value: search.from ?? (isFiltered ? "earliest" : "-1000") });
  act("topic/download", {
    title: `Download records of ${topic}`,
    verb: "Download",
    hasCommand,
    content: [
      h("p", "", prose(`Saves the ${isFiltered ? "matching " : ""}records as JSON lines, one partition after another. \`thalweg topic produce --json\` reads them unless they are decoded.`)),
      h("div", "row", [
        field("Start in each partition", from, `earliest, 123, -1000, 15m, or ${TIME_HINT}`),
        field("Records at most", input("limit", { type: "number", min: "1", placeholder: "All" }), `A file holds at most ${bytes(BYTES_MAX)}`),
      ]),
      checkbox("decode", "Decode the keys and values that have a schema, as this page does", hasSchemas),
      checkbox("committed", "Leave out aborted records, and stop at the first open transaction", true),
    ],
    parameters: (form) => ({ ...search, ...form, topic, from: zoned(form.from), decode: Boolean(form.decode), committed: Boolean(form.committed) }),
    run: async (query, show, closed) => {
      const [parts, notes, limit] = [/** @type {Blob[]} */ ([]), new Set(), Number(query.limit ?? Infinity)];
      let [position, count, size, warnings] = [{}, 0, 0, /** @type {string[]} */ ([])];
      show(h("p", { role: "status" }, "Reading…"));
      for (;;) {
        const { data, ...reply } = await post("topic/download", { ...query, ...position, limit: query.limit && limit - count }, closed);
        const part = new Blob([data.lines]);
        parts.push(part);
        reply.notes.forEach((note) => notes.add(note));
        warnings = data.warnings;
        [position, count, size] = [{ cursor: data.cursor, until: data.ends, findings: data.findings }, count + data.count, size + part.size];
        if (!data.remaining || count >= limit) break;
        if (size >= BYTES_MAX) {
          notes.add(`The file is incomplete: it stops at ${bytes(BYTES_MAX)}.${hasCommand(query) ? " The command below has no such limit." : ""}`);
          break;
        }
        show(h("p", { role: "status" }, `${plural(count, "record")} so far, ${bytes(size)} · ${plural(data.remaining, "offset")} left`));
      }
      if (count) save(`${topic}.jsonl`, parts);
      const result = count ? `Saved ${plural(count, "record")}, ${bytes(size)}` : "No record matches, so nothing was saved";
      show([h("p", { className: `notice ${count ? "good" : "plain"}`, role: "status" }, result), notices([...notes, ...warnings])]);
    },
  });
}

/** @param {string} name @param {Blob[]} parts */
function save(name, parts) {
  const href = URL.createObjectURL(new Blob(parts, { type: "application/octet-stream" }));
  h("a", { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}
