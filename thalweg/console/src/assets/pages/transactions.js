// Transactional ids, and the partitions of one transaction.

import { badge, empty, heading, link, stats } from "../dom.js";
import { span } from "../format.js";
import { Feed, panel } from "../panel.js";
import { Table, offset, text } from "../table.js";

/** @param {{state: string}} one */
const state = (one) => badge(one.state === "Ongoing" ? "info" : one.state.startsWith("Prepare") ? "warn" : "plain", one.state);

/** @param {string} [id] */
export function transactions(id) {
  if (!id) return list();
  const table = new Table({ none: empty("No open transaction") });
  const details = panel("", new Feed("txn/describe", { id }), ([data]) => [
    stats({
      State: state(data),
      "Open for": span(data.open_ms),
      Timeout: span(data.timeout_ms),
      "Producer ID": data.producer_id,
      "Producer epoch": data.producer_epoch,
    }),
    table.show(data.partitions, [
      text("Topic", (row) => row.topic, (row) => link("topics", row.topic)),
      text("Partition", (row) => row.partition),
      offset("Blocks read_committed consumers at offset", (row) => row.first_offset),
    ]),
  ]);
  return [heading(id, null, "transactions"), details];
}

function list() {
  const table = new Table({ filter: "Filter transactions", none: empty("No transactions", "Producers with a transactional.id appear here.") });
  const all = panel("", new Feed("txn/list"), (rows) =>
    table.show(rows, [
      text("Transactional ID", (row) => row.transactional_id, (row) => link("transactions", row.transactional_id)),
      text("State", (row) => row.state, state),
      offset("Producer ID", (row) => row.producer_id),
    ]),
  );
  return [heading("Transactions"), all];
}
