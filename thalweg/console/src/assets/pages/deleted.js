// The deleted topics that can still be restored, and the form that restores one.

import { act } from "../action.js";
import { address, badge, button, checkbox, field, h, input } from "../dom.js";
import { bytes, count, time } from "../format.js";
import { Feed, panel } from "../panel.js";
import { Permit } from "../rights.js";
import { Table, controls, figure, text } from "../table.js";

/** @typedef {Routes["topic/deleted"][0]} Deleted */

/** Hidden while there are none. */
export function deleted() {
  const [table, feed] = [new Table({ filter: "Filter deleted topics", pageSize: 10 }), new Feed("topic/deleted", {}, 15_000)];
  const minute = (/** @type {Int64 | null | undefined} */ ms) => time(ms, "min");
  /** By name, so that a refresh asks for no rights. @type {Map<string, Permit>} */
  const permits = new Map();
  const control = (/** @type {Deleted} */ row) => {
    const permit = permits.get(row.topic) ?? new Permit({ topic: row.topic });
    permits.set(row.topic, permit);
    return permit.only("read", h("span", "", permit.only("delete", button("Restore", () => restore(row)))));
  };
  const logs = (/** @type {Deleted} */ { partitions, kept_partitions: kept }) =>
    kept < partitions ? badge("warn", `${count(kept)} of ${count(partitions)} found`) : count(partitions);
  const element = panel("Deleted topics", feed, (rows) =>
    table.show(rows, [
      text("Topic", (row) => row.topic),
      figure("Deleted", (row) => row.deleted_at_ms, minute),
      text("By", (row) => [row.deleted_by, row.deleted_from].filter(Boolean).join(" at ")),
      figure("Restorable until", (row) => row.expires_at_ms, minute),
      text("Partitions", (row) => row.partitions, logs),
      figure("Size", (row) => row.size_bytes, bytes),
      figure("In the bucket", (row) => row.bucket_bytes, bytes),
      controls(control),
    ]),
  );
  const update = () => (element.hidden = !feed.reply?.data.length);
  feed.listeners.push(update);
  update();
  return element;
}

/** @param {Deleted} row */
function restore({ topic, id }) {
  act("topic/undelete", {
    title: `Restore ${topic}?`,
    verb: "Restore",
    content: [
      field("Under another name (--as)", input("as", { placeholder: topic, autocapitalize: "none" })),
      checkbox("replace", "Delete the topic that has the name now (--replace)"),
      checkbox("accept_data_loss", "Restore what is left if records are missing (--accept-data-loss)"),
    ],
    parameters: (form, shown) => ({
      topic,
      id,
      as: form.as,
      replace: Boolean(form.replace),
      accept_data_loss: Boolean(form.accept_data_loss),
      replaced_id: shown && (shown.replaced_id ?? "none"),
    }),
    preview: () => null,
    done: (restored) => location.assign(address("topics", restored.topic)),
  });
}
