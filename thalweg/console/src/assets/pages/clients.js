// The readers and writers of one topic.

import { empty } from "../dom.js";
import { NONE, bytes, rate, sentence, span } from "../format.js";
import { Feed, panel } from "../panel.js";
import { Table, figure, text } from "../table.js";

/** @param {string} topic */
export function clients(topic) {
  const table = new Table({ filter: "Filter clients", none: empty("No known reader or writer", "Brokers remember a client for a day.") });
  return panel("", new Feed("client/list", { topic }), (rows) =>
    table.show(rows, [
      text("Client id", (row) => row.client_id || NONE),
      text("User", (row) => row.user),
      text("Address", (row) => row.address),
      text("Library", (row) => row.library || NONE),
      text("Role", (row) => sentence(row.role ?? NONE)),
      figure("Rate", (row) => row.bytes_per_second, rate),
      figure("In the last day", (row) => row.bytes, bytes),
      figure("Last seen", (row) => row.idle_ms, (ms) => (Number(ms) < 1_000 ? "Now" : `${span(ms)} ago`)),
    ]),
  );
}
