// The table of a topic's or a broker's settings.

import { button, h, mono, muted } from "./dom.js";
import { NONE, bytes, span } from "./format.js";
import { controls, text } from "./table.js";

/**
 * Those that differ from the default come first.
 * @param {import("./table.js").Table} table @param {Config[]} configs @param {(config: Config) => void} edit
 * @param {(control: HTMLElement) => Child} offer leaves out the control of a user who may not edit
 */
export function settings(table, configs, edit, offer) {
  return table.show(configs.toSorted((a, b) => Number(a.source === "default") - Number(b.source === "default")), [
    text("Setting", (row) => row.name, (row) => h("span", "mono setting", row.name)),
    text("Value", (row) => row.value, (row) => [mono(row.value || NONE), h("small", "aside nowrap", readable(row))]),
    text("Source", (row) => row.source, ({ source }) => (source === "default" ? h("span", "nowrap", muted(source)) : h("span", "chip info", source))),
    controls((row) => !row.read_only && offer(button("Edit", () => edit(row), "quiet", `Edit ${row.name}`))),
  ]);
}

/** Whether a change can delete records. @param {string} name */
export const affectsRecords = (name) => /retention|cleanup|protection|compaction|unclean|remote\.(storage|log)/.test(name);

/** The parameters for a form with the fields `value` and `unset`. @param {string} name @param {Record<string, string | undefined>} form */
export const change = (name, form) => (form.unset ? { unset: name } : { set: `${name}=${form.value ?? ""}` });

/** @param {Config} config */
function readable({ name, value }) {
  const number = Number(value);
  if (!Number.isSafeInteger(number) || number < 1_000) return "";
  return name.endsWith(".ms") ? span(number) : name.endsWith(".bytes") ? bytes(number) : "";
}
