// The list of topics, and one topic's partitions, consumers, configuration and retention.

import { act, lines, typedName } from "../action.js";
import { get } from "../api.js";
import { address, badge, button, checkbox, empty, field, fill, h, heading, input, link, muted, prose, stats } from "../dom.js";
import { NONE, bytes, count, plural, rate, sentence, span, time } from "../format.js";
import { Feed, card, pageSignal, panel } from "../panel.js";
import { Permit, may } from "../rights.js";
import { affectsRecords, change, settings } from "../settings.js";
import { Table, figure, offset, text, titled } from "../table.js";
import { clients } from "./clients.js";
import { deleted } from "./deleted.js";
import { glance, kept, limit, limitsOn, protection } from "./glance.js";
import { GROUP_COLUMNS } from "./groups.js";
import { produce } from "./produce.js";
import { records } from "./records.js";
import { subjectsOf } from "./schemas.js";
import { trim } from "./trim.js";

/** @type {Map<string, (topic: string, permit: Permit) => Child>} */
const TABS = new Map(Object.entries({ records, partitions, consumers, clients, schemas: subjectsOf, configuration, retention }));
/** @type {Record<string, Right | undefined>} */
const TAB_NEEDS = { records: "read", clients: "clients", configuration: "describe_configs", retention: "describe_configs" };

/** @param {string} [topic] @param {string} [tab] by default, the first that the user may see */
export function topics(topic, tab) {
  if (!topic) return list();
  if (!/^[\w.-]{1,249}$/.test(topic)) return [heading(topic, null, "topics"), card("", empty(`Topic ${topic} does not exist`, "A topic cannot have this name."))];
  const [permit, page] = [new Permit({ topic }), pageSignal()];
  const tabs = h("nav", { className: "tabs", ariaLabel: "Topic" });
  const open = (/** @type {string} */ chosen) => {
    const entry = (/** @type {string} */ name) =>
      h("a", { href: address("topics", topic, name), ariaCurrent: name === chosen ? "page" : null }, sentence(name));
    fill(tabs, [...TABS.keys()].map((name) => permit.only(TAB_NEEDS[name], entry(name))));
    return TABS.get(chosen)?.(topic, permit);
  };
  const waiting = h("div", { ariaBusy: "true" });
  if (!tab) {
    permit.ready.then(() => {
      if (!page.aborted) waiting.replaceWith(...h("div", "", open(permit.rights.read === false ? "partitions" : "records")).childNodes);
    });
  }
  const actions = [
    permit.only("delete", button("Delete topic", () => remove(topic))),
    permit.only("trim", button("Delete records", () => trim(topic))),
    permit.only("alter", button("Add partitions", () => addPartitions(topic))),
    permit.only("write", button("Produce a record", () => produce(topic), "primary")),
  ];
  return [heading(topic, actions, "topics"), glance(topic), tabs, tab ? open(tab) : waiting];
}

function list() {
  const table = new Table({ filter: "Filter topics", none: empty("No topics", "Create one, or produce to a new name from any Kafka client.") });
  const [feed, extra] = [new Feed("topic/list"), new Feed("topic/usage")];
  const policies = new Feed("topic/policies", {}, 300_000);
  const limits = new Feed("limit/list");
  for (const other of [policies, limits]) other.listeners.push(() => feed.listeners.forEach((update) => update()));
  const policy = (/** @type {{topic: string}} */ row) => policies.reply?.data[row.topic];
  /** @param {Routes["topic/list"][0]} row @returns {[Tone, string]} */
  const state = ({ topic, leaderless_partitions: offline, under_replicated_partitions: short }) => {
    const full = limitsOn(topic, limits).find((one) => one.is_full);
    if (offline) return ["bad", `${count(offline)} offline`];
    if (full) return ["bad", `Limit ${full.name} is full`];
    if (short) return ["warn", `${count(short)} under-replicated`];
    return limits.reply || limits.error ? ["good", "Healthy"] : ["plain", "Checking"];
  };
  const render = (/** @type {Routes["topic/list"]} */ rows) =>
    table.show(rows, [
      text("Topic", (row) => row.topic, (row) => [link("topics", row.topic), " ", protection(policy(row))]),
      text("State", (row) => state(row)[1], (row) => badge(...state(row))),
      figure("Size, all replicas", (row) => extra.reply?.data[row.topic]?.size_bytes, bytes),
      { name: "Retention", value: (row) => limit(policy(row) ?? {}, "retention.ms"), show: (row) => kept(policy(row), false), className: "phrase" },
      figure("Partitions", (row) => row.partitions),
      figure("Replicas", (row) => row.replicas),
      figure("Produced", (row) => extra.reply?.data[row.topic]?.bytes_in, rate),
      figure("Consumed", (row) => extra.reply?.data[row.topic]?.bytes_out, rate),
    ]);
  return [heading("Topics", may("create_topic") && button("Create topic", create, "primary")), panel("", feed, render, { extra }), deleted()];
}

/** @param {string} topic */
function partitions(topic) {
  const [table, tiered] = [new Table(), new Table({ none: "" })];
  const length = (/** @type {Partition} */ { log_start_offset: start, log_end_offset: end }) =>
    start === null || end === null ? null : BigInt(end) - BigInt(start);
  const replicas = (/** @type {Partition} */ row) =>
    row.replicas.map((id) => (row.isr.includes(id) ? h("span", "chip plain", id) : h("span", "chip bad", `${id} (out of sync)`)));
  return panel("", new Feed("topic/describe", { topic }), ([data]) => [
    data.link && h("p", "notice info", `The link ${data.link.link} copies this topic. The topic refuses writes until it is promoted.`),
    stats({
      Partitions: count(data.partitions.length),
      Replicas: data.partitions[0]?.replicas.length,
      "Minimum in sync": data.configs.find((config) => config.name === "min.insync.replicas")?.value ?? NONE,
      Durability: sentence(data.durability ?? NONE),
      "Offsets in the log": count(data.partitions.reduce((sum, row) => sum + (length(row) ?? 0n), 0n)),
    }),
    table.show(data.partitions, [
      text("Partition", (row) => row.partition),
      text("Leader", (row) => row.leader, (row) => row.leader ?? badge("bad", "No leader")),
      text("Replicas", (row) => row.isr.length - row.replicas.length, replicas),
      offset("Start offset", (row) => row.log_start_offset),
      offset("End offset", (row) => row.log_end_offset),
      figure("Offsets in the log", length),
    ]),
    tiers(tiered, data.partitions),
  ]);
}

/** Where the records of tiered partitions lie. @param {Table} table @param {{tier?: Tier}[]} all */
function tiers(table, all) {
  /** @type {Record<string, Tone>} */
  const tones = { current: "good", behind: "warn", failing: "bad", opening: "bad" };
  return titled("Tiered storage", table.show(all.flatMap((partition) => partition.tier ?? []), [
    text("Partition", (row) => row.partition),
    text("Uploads", (row) => row.state, ({ state, is_backup }) => [badge(tones[state] ?? "info", sentence(state)), is_backup && muted(" as a backup")]),
    offset("Local start", (row) => row.local_start_offset),
    offset("Uploaded end", (row) => row.uploaded_end_offset),
    figure("On disk", (row) => row.local_bytes, bytes),
    figure("In the bucket", (row) => row.bucket_bytes, bytes),
    figure("To upload", (row) => row.pending_bytes, bytes),
    figure("Waiting for", (row) => row.pending_ms, span),
  ]));
}

/** @param {string} topic */
function consumers(topic) {
  const table = new Table({ filter: "Filter groups", none: empty("No group reads this topic", "Consumers without a group are listed under Clients.") });
  return panel("", new Feed("group/list", { topic }, 15_000), (rows) =>
    table.show(rows, [
      ...GROUP_COLUMNS,
      figure("Members", (row) => row.members),
      figure("Lag in records", (row) => row.lag),
      figure("Lag in time", (row) => row.time_lag_ms, span),
    ]),
  );
}

/** @param {string} topic @param {Permit} permit */
function configuration(topic, permit) {
  const table = new Table({ filter: "Filter settings", none: empty("Access denied") });
  return panel("", new Feed("topic/describe", { topic }), ([{ configs }]) =>
    settings(table, configs, (config) => edit(topic, config), (control) => permit.only("alter_configs", control)),
  );
}

/** @param {string} topic */
function retention(topic) {
  const [segments, cleaners] = [new Table({ none: empty("No segments") }), new Table({ none: "", pageSize: 12 })];
  const tiered = new Table({ none: "", pageSize: 12 });
  const holds = new Table({ none: "", pageSize: 12 });
  const released = (/** @type {Segment} */ { rule }) => (rule.startsWith("local.") ? badge("info", "The bucket") : badge("warn", "To be deleted"));
  return panel("Why each segment is kept", new Feed("topic/why-kept", { topic }, 15_000), (data) => [
    segments.show(data.flatMap(({ partition, segments: all }) => all.map((segment) => ({ partition, ...segment }))), [
      text("Partition", (row) => row.partition),
      offset("Start offset", (row) => row.base_offset),
      offset("End offset", (row) => row.next_offset),
      figure("Size", (row) => row.size_bytes, bytes),
      text("Kept by", (row) => row.rule, (row) => (row.is_held ? h("span", "chip plain", row.rule) : released(row))),
      figure("Until", (row) => row.until_ms, (ms) => time(ms, "min")),
      text("Reason", (row) => sentence(row.why) + (row.is_active ? " (active segment)" : "")),
    ]),
    titled("Groups that retention waits for", holds.show(data.flatMap((partition) => partition.groups ?? []), [
      text("Group", (row) => row.group),
      text("Partition", (row) => row.partition),
      text("Offset", (row) => String(row.offset ?? (row.is_known ? "None" : "Unknown"))),
      figure("Unread", (row) => row.unread_bytes, bytes),
      figure("Holds since", (row) => row.held_since_ms, (ms) => time(ms, "s")),
      text("Lost", (row) => count(row.lost_count) + (row.lost_to ? ` to ${row.lost_to}` : "")),
    ])),
    titled("Compaction", cleaners.show(data.flatMap((partition) => partition.compaction), [
      text("Partition", (row) => row.partition),
      text("Broker", (row) => row.broker),
      offset("Compacted to", (row) => row.cleaned_offset),
      figure("Not compacted", (row) => row.dirty_bytes, bytes),
      text("Cleaner", (row) => row.why, (row) => prose(row.why)),
    ])),
    tiers(tiered, data),
  ]);
}

function create() {
  const number = { type: "number", min: "1", placeholder: "Cluster default" };
  act("topic/create", {
    title: "Create a topic",
    verb: "Create",
    content: [
      field("Name", input("topic", { required: true })),
      h("div", "row", field("Partitions", input("partitions", number)), field("Replicas", input("replicas", number))),
      field("Settings", h("textarea", { name: "config", placeholder: "retention.ms=7d" }), "One KEY=VALUE per line"),
    ],
    parameters: (form) => ({ ...form, config: lines(form.config) }),
    done: ([{ topic }]) => location.assign(address("topics", topic)),
  });
}

/** @param {string} topic @param {Config} config */
function edit(topic, { name, value }) {
  act("topic/alter", {
    title: `Change ${name}`,
    verb: "Change",
    topic,
    isDestructive: affectsRecords(name),
    content: [field("Value", input("value", { value: value ?? "" })), checkbox("unset", "Use the cluster default")],
    parameters: (form) => ({ topic, ...change(name, form) }),
  });
}

/** @param {string} topic */
function addPartitions(topic) {
  const now = h("small", "");
  get("topic/describe", { topic }).then(({ data }) => fill(now, `It has ${plural(data[0].partitions.length, "partition")}`), () => {});
  const total = field("New total", input("to", { type: "number", min: "2", required: true }));
  total.append(now);
  act("topic/add-partitions", {
    title: `Add partitions to ${topic}?`,
    verb: "Add",
    topic,
    isDestructive: true,
    content: [total],
    parameters: (form) => ({ ...form, topic }),
  });
}

/** @param {string} topic */
function remove(topic) {
  act("topic/delete", {
    title: `Delete ${topic}?`,
    verb: "Delete",
    topic,
    isDestructive: true,
    content: [h("p", "", "It can be restored only while the list of topics shows it under Deleted topics."), typedName(topic)],
    parameters: () => ({ topic }),
    done: () => location.assign(address("topics")),
  });
}
