// Client quotas, and the limits on topic prefixes.

import { act } from "../action.js";
import { button, checkbox, empty, field, fill, h, heading, input, muted, select } from "../dom.js";
import { NONE, bytes, count, rate, span } from "../format.js";
import { Feed, panel } from "../panel.js";
import { may } from "../rights.js";
import { Table, controls, figure, text } from "../table.js";

/** @type {{parameter: string, key: Exclude<keyof Quota, "entity">, label: string, hint: string}[]} */
const LIMITS = [
  { parameter: "produce", key: "producer_byte_rate", label: "Produce", hint: "Bytes per second, such as 10MiB" },
  { parameter: "fetch", key: "consumer_byte_rate", label: "Fetch", hint: "Bytes per second" },
  { parameter: "request_time", key: "request_percentage", label: "Request time", hint: "Percent of one thread" },
];

export function quotas() {
  const table = new Table({ filter: "Filter quotas", none: empty("No quotas", "A quota limits the throughput of a user or a client id on each broker.") });
  const part = (/** @type {string} */ label, /** @type {keyof Quota["entity"]} */ key) =>
    text(label, (/** @type {Quota} */ row) => row.entity[key], ({ entity: { [key]: name } }) => (name === null ? h("span", "chip plain", "default") : (name ?? muted("any"))));
  const render = (/** @type {Quota[]} */ rows) =>
    table.show(rows, [
      part("User", "user"),
      part("Client id", "client-id"),
      figure("Produce", (row) => row.producer_byte_rate, rate),
      figure("Fetch", (row) => row.consumer_byte_rate, rate),
      figure("Request time", (row) => row.request_percentage, (percent) => (percent ? `${percent}%` : NONE)),
      controls((row) => [
        may("alter_configs") && button("Edit", () => set(row), "quiet", `Edit the quota of ${describe(row)}`),
        may("alter_configs") && button("Delete", () => remove(row), "quiet", `Delete the quota of ${describe(row)}`),
      ]),
    ]);
  return [
    heading("Quotas", may("alter_configs") && button("Add quota", () => set(), "primary")),
    panel("Limits on each broker, in order of precedence", new Feed("quota/list"), render),
    throttled(),
    prefixLimits(),
  ];
}

function throttled() {
  const table = new Table({ none: empty("Nobody is throttled", "No quota has paused a client in the last ten minutes.") });
  const render = (/** @type {ThrottledUser[]} */ rows) =>
    table.show(rows, [
      text("User", (row) => row.user),
      text("Quota", (row) => LIMITS.find(({ key }) => key === row.quota)?.label ?? row.quota),
      figure("Pauses", (row) => row.paused_ms, span),
      figure("Since the last", (row) => row.age_ms, span),
    ]);
  return panel("Throttled users", new Feed("quota/throttled"), render);
}

function prefixLimits() {
  const table = new Table({ none: empty("No limits", "A limit caps the partitions and bytes of the topics under a prefix.") });
  const share = (/** @type {string} */ label, /** @type {"partitions" | "bytes"} */ key, /** @type {typeof count} */ format) => ({
    ...figure(label, (/** @type {Limit} */ row) => row[`used_${key}`]),
    show: (/** @type {Limit} */ row) => format(row[`used_${key}`]) + (row[key] === null ? "" : ` of ${format(row[key])}`),
  });
  const render = (/** @type {Limit[]} */ rows) =>
    table.show(rows, [
      text("Name", (row) => row.name),
      text("Prefixes", (row) => row.prefixes.join(", ")),
      text("State", (row) => String(row.is_full), (row) => (row.is_full ? h("span", "chip bad", "full") : "open")),
      share("Partitions", "partitions", count),
      figure("Least replicas", (row) => row.min_replicas),
      share("Size", "bytes", bytes),
    ]);
  return panel("Limits on topic prefixes", new Feed("limit/list"), render);
}

/** Without a `quota`, asks for the user and the client id too. @param {Quota} [quota] */
function set(quota) {
  const limit = (/** @type {(typeof LIMITS)[0]} */ { parameter, key, label, hint }) =>
    field(label, input(parameter, { value: String(quota?.[key] ?? ""), required: quota?.[key] !== undefined, placeholder: quota?.[key] ? "" : "Not set" }), hint);
  act("quota/set", {
    title: quota ? `Change the quota of ${describe(quota)}` : "Add a quota",
    verb: quota ? "Change" : "Add",
    content: [
      !quota && h("div", "row", chooser("user", "User", "Named"), chooser("client_id", "Client id", "Any")),
      h("div", "row", LIMITS.map(limit)),
    ],
    parameters: ({ user_kind, client_id_kind, ...form }) => ({
      ...form,
      ...(quota ? entity(quota) : { default_user: user_kind === "Default", default_client_id: client_id_kind === "Default" }),
    }),
  });
}

/** @param {string} parameter @param {string} label @param {string} chosen */
function chooser(parameter, label, chosen) {
  const kind = select(`${parameter}_kind`, ["Named", "Default", "Any"], chosen);
  const [name, below] = [input(parameter, { required: true, ariaLabel: `Name of the ${label.toLowerCase()}`, placeholder: "Name" }), h("div", "field")];
  const noun = label.toLowerCase();
  const show = () => fill(below, { Named: name, Default: h("small", "", `Each ${noun} without a quota of its own`), Any: h("small", "", `All ${noun}s share the quota`) }[kind.value]);
  kind.onchange = show;
  show();
  return h("div", "field", field(label, kind), below);
}

/** @param {Quota} quota */
function remove(quota) {
  const limits = LIMITS.filter(({ key }) => quota[key] !== undefined).map(({ parameter, label }) => checkbox(parameter, label, true));
  const boxes = limits.flatMap((limit) => limit.querySelector("input") ?? []);
  const choices = h("div", { className: "choices", role: "group", ariaLabel: "Limits" }, limits);
  // A request that names no limit deletes all.
  choices.oninput = () => boxes[0].setCustomValidity(boxes.some((box) => box.checked) ? "" : "Choose at least one limit");
  act("quota/delete", {
    title: `Delete the quota of ${describe(quota)}?`,
    verb: "Delete",
    isDestructive: true,
    content: [h("p", "", "For each of these limits, the next quota that matches a client then applies."), choices],
    parameters: (form) => ({ ...entity(quota), ...Object.fromEntries(Object.keys(form).map((name) => [name, true])) }),
  });
}

/** The parameters that name a quota. @param {Quota} quota */
function entity({ entity: { user, "client-id": client } }) {
  return { user, default_user: user === null, client_id: client, default_client_id: client === null };
}

/** @param {Quota} quota */
function describe(quota) {
  const part = (/** @type {string} */ noun, /** @type {string | null | undefined} */ name) => (name === null ? `the default ${noun}` : name && `${noun} ${name}`);
  return [part("user", quota.entity.user), part("client id", quota.entity["client-id"])].filter(Boolean).join(" and ");
}
