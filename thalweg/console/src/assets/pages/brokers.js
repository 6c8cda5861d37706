// The list of brokers, and one broker's configuration.

import { act } from "../action.js";
import { badge, checkbox, field, h, heading, input, link, mono, select } from "../dom.js";
import { NONE, bytes, sentence } from "../format.js";
import { Feed, panel } from "../panel.js";
import { may } from "../rights.js";
import { affectsRecords, change, settings } from "../settings.js";
import { Table, controls, figure, text } from "../table.js";

/** @param {string} [broker] */
export function brokers(broker) {
  if (!broker) return list();
  const table = new Table({ filter: "Filter settings" });
  const feed = new Feed("cluster/config/list", { broker }, 15_000);
  const render = (/** @type {Config[]} */ configs) =>
    settings(table, configs, (config) => edit(broker, config), (control) => may("alter_configs") && control);
  return [heading(`Broker ${broker}`, null, "brokers"), panel("", feed, render)];
}

function list() {
  const table = new Table();
  const open = (/** @type {Broker} */ row) => row.up && may("describe_configs") && link("brokers", String(row.broker), "Configuration");
  return [heading("Brokers"), panel("", new Feed("cluster/brokers"), (data) => table.show(data.brokers, [...BROKER_COLUMNS, controls(open)]))];
}

/** @type {import("../table.js").Column<Broker>[]} */
export const BROKER_COLUMNS = [
  text("Broker", (row) => row.broker, (row) => (may("describe_configs") ? link("brokers", String(row.broker)) : row.broker)),
  text("State", (row) => brokerState(row)[1], (row) => badge(...brokerState(row))),
  text("Address", (row) => row.address, (row) => mono(row.address ?? NONE)),
  text("Rack", (row) => row.rack),
  figure("Leaders", (row) => row.leaders),
  figure("Replicas", (row) => row.replicas),
  figure("Out of sync", (row) => row.out_of_sync),
  figure("Data", (row) => (row.up ? row.log_dirs.reduce((sum, dir) => sum + dir.size_bytes, 0) : null), bytes),
];

/** @param {Broker} broker @returns {[Tone, string]} */
function brokerState({ up, state }) {
  if (!up) return ["bad", "Down"];
  if (state === null || state === "active") return ["good", "Up"];
  return [state === "drain-blocked" || state === "down" ? "bad" : "warn", sentence(state.replace("-", " "))];
}

/** @param {string} broker @param {Config} config */
function edit(broker, { name, value, source }) {
  const [all, one] = ["All brokers", `Only broker ${broker}`];
  act("cluster/config/set", {
    title: `Change ${name}`,
    verb: "Change",
    isDestructive: affectsRecords(name),
    content: [
      h("div", "row", [
        field("Value", input("value", { value: value ?? "" })),
        field("Applies to", select("scope", [all, one], source === "broker" ? one : all), "A broker's own value overrides the one for all"),
      ]),
      checkbox("unset", "Remove the value that was set at run time"),
    ],
    parameters: (form) => ({ ...change(name, form), broker: form.scope === one ? broker : undefined }),
  });
}
