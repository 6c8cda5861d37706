// The form that deletes the oldest records of a topic, or all.

import { act, typedName } from "../action.js";
import { field, h, input, toast } from "../dom.js";
import { plural } from "../format.js";
import { TIME_HINT, resolvedTime, zoned } from "../position.js";
import { Table, figure, offset, text } from "../table.js";

/** @param {string} topic */
export function trim(topic) {
  const table = new Table({ pageSize: 6 });
  const total = (/** @type {Routes["topic/trim"]} */ cuts) => plural(cuts.reduce((sum, cut) => sum + Number(cut.deleted), 0), "record");
  act("topic/trim", {
    title: `Delete records of ${topic}?`,
    verb: "Delete",
    topic,
    isDestructive: true,
    content: [
      h("div", "row", [
        field("Delete all before", input("to", { required: true, value: "latest" }), `latest (everything), 123, 7d, or ${TIME_HINT}`),
        field("Partitions", input("partitions", { placeholder: "All" }), "Such as 0,3"),
      ]),
      typedName(topic),
    ],
    parameters: ({ to, partitions }, shown) => ({
      topic: partitions ? `${topic}:${partitions.replaceAll(/\s*,\s*/g, ",")}` : topic,
      to: zoned(to),
      until: shown && `{${shown.map((cut) => `"${cut.partition}":${cut.to}`)}}`,
    }),
    preview: (cuts) => [
      resolvedTime(cuts),
      h("p", "notice warn", `This deletes up to ${total(cuts)}, read or not, and cannot be undone. Disk space is freed in whole segments.`),
      table.show(cuts, [
        text("Partition", (row) => row.partition),
        offset("Start", (row) => row.from),
        offset("New start", (row) => row.to),
        figure("Deleted", (row) => row.deleted),
      ]),
    ],
    done: (cuts) => toast(`Deleted up to ${total(cuts)}`),
  });
}
