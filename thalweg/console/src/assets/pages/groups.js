// The list of groups, and one group's diagnosis, lag, members, rebalances and timeline.

import { act } from "../action.js";
import { get } from "../api.js";
import { address, badge, button, checkbox, empty, fault, field, fill, h, heading, input, link, muted, notices, prose, select, stats, toast } from "../dom.js";
import { NONE, compact, count, localTimes, plural, rate, sentence, span } from "../format.js";
import { Feed, card, missing, panel } from "../panel.js";
import { plot, timeCeiling } from "../plot.js";
import { TIME_HINT, resolvedTime, shownOffsets, zoned } from "../position.js";
import { Permit } from "../rights.js";
import { Table, controls, figure, offset, text } from "../table.js";

const REBALANCES_MAX = 20;

/** @param {string} [group] */
export function groups(group) {
  if (group === undefined) return list();
  const [feed, permit] = [new Feed("group/describe", { group }), new Permit({ group })];
  const [pause, resume] = [button("Pause", () => changePause(group, false)), button("Resume", () => changePause(group, true))];
  resume.hidden = true;
  feed.listeners.push(() => {
    const data = feed.reply?.data[0];
    pause.hidden = data?.type === "streams" || Boolean(data?.pause?.is_whole_group);
    resume.hidden = !data?.pause;
  });
  const actions = [
    permit.only("delete", button("Delete group", () => removeGroup(group))),
    permit.only("read", button("Reset offsets", () => seek(group))),
    permit.only("read", button("Undo reset", () => undoReset(group))),
    permit.only("pause", pause),
    permit.only("pause", resume),
  ];
  const history = new Feed("group/explain", { group, count: String(REBALANCES_MAX) });
  const columns = h("div", "columns", members(group, feed, permit), rebalances(feed, history));
  return [heading(group, actions, "groups"), missing(feed, `Group ${group} does not exist`), queueProblems(group), diagnosis(feed), lag(group, feed, history), partitions(feed), columns, timeline(history)];
}

/** @param {Feed<"group/describe">} feed */
function diagnosis(feed) {
  const body = h("div", "");
  const element = card("Diagnosis", body);
  element.hidden = true;
  feed.listeners.push(() => {
    const found = feed.reply?.data[0].diagnosis;
    element.hidden = !found;
    if (found) fill(body, fault(tone(found), { problem: summaryOf(found), remedy: found.remedy ?? "" }));
  });
  return element;
}

/** `catching_up` is also the condition of a backlog whose trend is not known yet, so the page only states the lag. @param {Diagnosis} found */
export const summaryOf = (found) => sentence(found.summary.replace(/^catching up: /, ""));

/** @param {Diagnosis} found */
const tone = (found) => (found.is_problem ? "warn" : found.condition === "keeping_up" ? "good" : "plain");

/** Hidden while it is empty. @param {Feed<"group/explain">} history */
function timeline(history) {
  const table = new Table({ pageSize: 10 });
  const element = panel("Timeline", history, (data) =>
    table.show(data.timeline, [text("When", (row) => row.age_ms, (row) => h("span", "nowrap", `${span(row.age_ms)} ago`)), text("Event", (row) => sentence(row.summary))]),
  { isSecondary: true });
  history.listeners.push(() => (element.hidden = !history.reply?.data.timeline.length));
  return element;
}

/** Hidden unless a diagnosis is a problem. */
export function groupProblems() {
  const [feed, faults] = [new Feed("group/problems", {}, 15_000), h("div", "")];
  const element = card("Groups", faults);
  element.hidden = true;
  feed.listeners.push(() => {
    const { total, groups: first } = feed.reply?.data ?? { total: 0, groups: [] };
    element.hidden = total === 0;
    const entry = (/** @type {typeof first[0]} */ { group, diagnosis: found }) =>
      h("div", "fault warn", h("strong", "", link("groups", group), ": ", prose(found.summary, false)), h("p", "", prose(found.remedy ?? "")));
    const rest = h("a", { href: address("groups") }, `${plural(total - first.length, "more group")} with a problem`);
    fill(faults, first.map(entry), total > first.length && h("div", "fault plain", rest));
  });
  return element;
}

/** Hidden unless a share group has a problem. @param {string} [group] */
export function queueProblems(group) {
  const [feed, faults] = [new Feed("group/queue-problems", group === undefined ? {} : { group }, 15_000), h("div", "")];
  const element = card("Queues", faults);
  element.hidden = true;
  feed.listeners.push(() => {
    const problems = [...(feed.reply?.data ?? [])].sort((a, b) => Number(b.is_stopped) - Number(a.is_stopped));
    element.hidden = problems.length === 0;
    fill(faults, problems.map((one) => fault(one.is_stopped ? "bad" : "warn", one)));
  });
  return element;
}

/** @param {GroupState} group */
const stateName = (group) => (group.pause ? (group.pause.is_whole_group ? "Paused" : "Partly paused") : group.state);

/** @param {GroupState} group */
const state = (group) => badge(stateName(group) === "Stable" ? "good" : stateName(group) === "Empty" ? "plain" : "warn", stateName(group));

/** @param {GroupState} group */
const typeName = (group) => (group.is_paused_classic ? "Classic" : sentence(group.type ?? "classic"));

/** @type {import("../table.js").Column<Routes["group/list"][0]>[]} */
export const GROUP_COLUMNS = [
  text("Group", (row) => row.group, (row) => link("groups", row.group)),
  text("State", stateName, state),
  text("Type", typeName),
];

/** A lag of 0 says nothing while the offsets lie outside the log. @param {Routes["group/list"][0]} row */
const hasNoLag = ({ diagnosis: found }) => found?.lag === 0 && ["beyond_end", "lost_records"].includes(found.condition);

function list() {
  const table = new Table({ filter: "Filter groups", none: empty("No groups", "A group appears when a consumer joins it or commits an offset.") });
  const [feed, extra] = [new Feed("group/list"), new Feed("group/lags")];
  const render = (/** @type {Routes["group/list"]} */ rows) =>
    table.show(rows, [
      ...GROUP_COLUMNS,
      figure("Lag in records", (row) => (hasNoLag(row) ? null : row.diagnosis ? row.diagnosis.lag : extra.reply?.data[row.group]?.records)),
      figure("Lag in time", (row) => (hasNoLag(row) ? null : extra.reply?.data[row.group]?.seconds), (seconds) => span(seconds && Number(seconds) * 1_000)),
      text("Diagnosis", (row) => row.diagnosis && summaryOf(row.diagnosis), ({ diagnosis: found }) => (found ? h("span", found.is_problem ? "problem" : "", localTimes(summaryOf(found))) : NONE)),
    ]);
  return [heading("Groups"), queueProblems(), panel("", feed, render, { extra })];
}

/** The brokers' samples, continued by this page's own. @param {string} group @param {Feed<"group/describe">} feed @param {Feed<"group/explain">} history */
function lag(group, feed, history) {
  const extra = new Feed("group/lag-history", { group }, 60_000);
  /** @type {Routes["group/lag-history"]} */
  let live = [];
  feed.listeners.push(() => {
    const data = feed.reply?.data[0];
    if (data) live = [...live.slice(-720), { time_ms: Date.now(), records: data.total_lag, seconds: (data.time_lag_ms ?? NaN) / 1_000 }];
  });
  /** @type {[number, string][]} */
  let events = [];
  history.listeners.push(() => (events = (history.reply?.data.timeline ?? []).map((one) => [Date.now() - one.age_ms, one.summary])));
  const render = (/** @type {Group[]} */ [data]) => {
    const stored = (extra.reply?.data ?? []).filter(({ time_ms }) => time_ms < live[live.length - 1].time_ms);
    const inGaps = stored.filter(({ time_ms }) => live.every((own) => own.time_ms < time_ms || own.time_ms > time_ms + 10_000));
    const samples = [...inGaps, ...live].sort((a, b) => a.time_ms - b.time_ms);
    return [
      notices(data.problem ? [data.problem] : []),
      notices(data.unreleased.length ? [`${plural(data.unreleased.length, "member")} may still be reading paused partitions`] : []),
      stats({
        State: state(data),
        Type: typeName(data),
        Assignor: data.assignor || NONE,
        ...(data.assigned_by_reason ? { "Assigned by": h("span", { title: `Because ${data.assigned_by_reason}` }, sentence(data.assigned_by)) } : {}),
        "Lag in records": data.partitions.every((one) => one.lag === null) ? NONE : `${data.lag_from_log_start ? "Up to " : ""}${count(data.total_lag)}${data.lag_incomplete ? " (incomplete)" : ""}`,
        ...(data.type !== "share" && data.deleted_unread ? { "Deleted unread": count(data.deleted_unread) } : {}),
        ...(data.type === "share"
          ? { Waiting: count(data.waiting), "Delayed for a retry": count(data.delayed), "In flight": count(data.in_flight), "Dead-lettered": count(data.dead_lettered), Failed: count(data.failed), "Deleted unprocessed": count(data.deleted) }
          : { "Caught up": caughtUp(data) }),
      }),
      h("div", "plots", [
        plot("Lag in records", samples.map((one) => [one.time_ms, Number(one.records)]), compact, undefined, events),
        plot("Lag in time", samples.filter((one) => one.seconds >= 0).map((one) => [one.time_ms, one.seconds]), (seconds) => span(seconds * 1_000), timeCeiling, events),
      ]),
    ];
  };
  return panel("", feed, render, { extra });
}

/** On one line. The ids of Kafka Streams are long, and differ near their end. @param {string | undefined} id */
const clipped = (id) => (id ? h("div", { className: "clipped", title: id }, h("bdi", "", id)) : null);

/** @param {Group} group */
function caughtUp({ partitions: all, drained_in_ms: drained, keeping_up, read_rate, lag_incomplete }) {
  if (lag_incomplete) return NONE;
  if (!all.length || all.some((partition) => partition.log_end_offset === null)) return NONE;
  if (drained === 0) return "Now";
  if (keeping_up) return "Keeping up";
  if (drained) return `In ${span(drained)}`;
  return read_rate === null ? "No recent commits" : "Not at this rate";
}

/** @param {Feed<"group/describe">} feed */
function partitions(feed) {
  const table = new Table({ none: empty("No committed offsets"), pageSize: 12 });
  const render = (/** @type {Group[]} */ [data]) => {
    const clients = new Map(data.members.map(({ member, client }) => [member, client]));
    const client = (/** @type {GroupPartition} */ row) => clients.get(row.member ?? "");
    /** @type {import("../table.js").Column<GroupPartition>[]} */
    const ofType = data.type === "share"
      ? [figure("Delayed", (row) => row.delayed), figure("In flight", (row) => row.in_flight), figure("Dead-lettered", (row) => row.dead_lettered)]
      : [text("Client", client, (row) => clipped(client(row)))];
    return table.show(data.partitions, [
      text("Topic", (row) => row.topic, (row) => link("topics", row.topic)),
      text("Partition", (row) => row.partition, (row) => [String(row.partition), row.paused && [" ", badge("warn", "Paused")]]),
      ...ofType,
      offset(data.type === "share" ? "Start offset" : "Committed", (row) => row.committed_offset),
      offset("End offset", (row) => row.log_end_offset),
      figure("Lag in records", (row) => row.lag),
      figure("Lag in time", (row) => row.time_lag_ms, span),
    ]);
  };
  return panel("Partitions", feed, render, { isSecondary: true });
}

/** @param {string} group @param {Feed<"group/describe">} feed @param {Permit} permit */
function members(group, feed, permit) {
  const table = new Table({ none: empty("No members"), pageSize: 12 });
  /** @type {import("../table.js").Column<Member>[]} */
  const tasks = [
    figure("Active tasks", (row) => row.active_tasks?.length),
    figure("Standby tasks", (row) => row.standby_tasks?.length),
  ];
  /** @type {import("../table.js").Column<Member>} */
  const load = figure("Load", (row) => row.load_bytes_per_second, rate);
  const render = (/** @type {Group[]} */ [data]) =>
    table.show(data.members, [
      text("Client", (row) => row.client, (row) => [clipped(row.client), h("small", "", clipped(row.instance ?? row.member))]),
      text("Host", (row) => row.host, (row) => h("span", "mono nowrap", row.host.replace(/^\//, ""))),
      figure("Partitions", (row) => Object.values(row.assignment ?? {}).flat().length),
      ...(data.members.some((row) => typeof row.load_bytes_per_second === "number") ? [load] : []),
      ...(data.type === "streams" ? tasks : []),
      controls((row) => permit.only("read", button("Remove", () => removeMember(group, row.member, row), "quiet", `Remove ${row.instance ?? row.member}`))),
    ]);
  return panel("Members", feed, render, { isSecondary: true });
}

/** @param {Feed<"group/describe">} feed @param {Feed<"group/explain">} history */
function rebalances(feed, history) {
  const entries = h("ol", "timeline");
  const entry = (/** @type {Rebalance} */ one) => {
    const took = one.assignment_ms === null ? "not finished" : `took ${span((one.barrier_ms ?? 0) + one.assignment_ms)}`;
    const causes = one.causes.map(({ kind, member, reason }) => {
      const client = member.client_host && `: ${member.client_id} from ${member.client_host.replace(/^\//, "")}`;
      return h("div", "", sentence(kind), client, reason && muted(` “${reason}”`));
    });
    return h("li", "", [
      h("strong", "", one.generation_id < 0 ? "In progress" : `${/^(consumer|streams)\//.test(one.protocol) ? "Epoch" : "Generation"} ${one.generation_id}`),
      h("small", "aside", `${span(one.age_ms)} ago`),
      causes,
      one.causes_left_out > 0 && h("div", "", `and ${count(one.causes_left_out)} more`),
      h("div", "muted", `${plural(one.members.length, "member")} · ${plural(one.moved_count, "partition")} moved · ${took}`),
    ]);
  };
  const element = panel("Rebalances", history, (data) => {
    fill(entries, data.rebalances.map(entry));
    const limit = data.rebalances.length >= REBALANCES_MAX && h("p", "padded muted", `These are the newest ${REBALANCES_MAX}. A larger --count shows any others.`);
    return data.rebalances.length ? [entries, limit] : empty(`No rebalance in the last ${span(data.journal_age_ms)}`);
  });
  feed.listeners.push(() => (element.hidden = feed.reply?.data[0].type === "share"));
  return element;
}

/** @param {string} group @param {{to?: string, topic?: string, isLive?: boolean}} [given] the values that the form starts with */
export function seek(group, { to = "earliest", topic = "", isLive = false } = {}) {
  const fields = h("div", "row", [
    field("Move to", input("to", { required: true, value: to }), `latest, 123, -10, 15m, or ${TIME_HINT}`),
    field("Topic", input("topic", { placeholder: "All", value: topic }), "orders, or orders:0,3 for some partitions"),
  ]);
  moveOffsets(group, { title: `Reset the offsets of ${group}?`, verb: "Reset", fields, isLive, target: (form) => ({ to: zoned(form.to), topic: form.topic }) });
}

/** @param {string} group */
function undoReset(group) {
  const fields = h("p", "", "The offsets return to where they were before the last reset. A second undo reverts the first.");
  moveOffsets(group, { title: `Undo the last reset of ${group}?`, verb: "Undo", fields, isLive: false, target: () => ({ undo: true }) });
}

/**
 * @param {string} group
 * @param {{title: string, verb: string, fields: Child, isLive: boolean, target: (form: Record<string, string | undefined>) => Values}} change
 */
function moveOffsets(group, { title, verb, fields, isLive, target }) {
  const [table, live] = [new Table({ pageSize: 8 }), checkbox("live", "Interrupt the running members to apply the new offsets (--live)", isLive)];
  live.hidden = !isLive;
  get("group/describe", { group }).then(({ data: [{ type, members: all }] }) => (live.hidden &&= !all.length || type === "share" || type === "streams"), () => (live.hidden = false));
  act("group/seek", {
    title,
    verb,
    isDestructive: true,
    content: [fields, live],
    parameters: (form, shown) => ({ ...target(form), group, live: Boolean(form.live), offsets: shown && shownOffsets(shown.map((move) => ({ ...move, offset: move.to }))) }),
    preview: (moves) => [
      resolvedTime(moves),
      table.show(moves, [
        text("Partition", (row) => `${row.topic}-${row.partition}`),
        offset("From", (row) => row.from),
        offset("To", (row) => (row.to < 0 ? null : row.to)),
        figure("Effect", (row) => row.delta, (delta) => (!delta ? NONE : delta > 0 ? `skips ${count(delta)}` : `rereads ${count(-delta)}`)),
      ]),
    ],
    done: (moves) => toast(`Moved the offsets of ${plural(moves.length, "partition")}`),
  });
}

/** @param {string} group @param {boolean} isResume */
export function changePause(group, isResume, topic = "") {
  const [table, verb, none] = [new Table({ pageSize: 8 }), isResume ? "Resume" : "Pause", "not set"];
  act(isResume ? "group/resume" : "group/pause", {
    title: `${verb} ${group}?`,
    verb,
    content: h("div", "row", [
      field("Topic", input("topic", { placeholder: "All", value: topic }), "orders, or orders:0,3 for some partitions"),
      field("Unread from", select("unread_from", [none, "earliest", "latest"], none), "Where partitions without an offset start"),
    ]),
    parameters: (form, shown) => ({ ...form, group, unread_from: form.unread_from === none ? undefined : form.unread_from, offsets: shown && shownOffsets(shown.stored_offsets) }),
    preview: ({ stored_offsets: stored }) =>
      stored.length > 0 && table.show(stored, [text("Partition", (row) => `${row.topic}-${row.partition}`), offset("First offset", (row) => row.offset)]),
  });
}

/** @param {string} group @param {string} member @param {Member} [described] */
export function removeMember(group, member, described) {
  act("group/remove-member", {
    title: `Remove ${described?.instance ?? member}?`,
    verb: "Remove",
    isDestructive: true,
    content: null,
    preview: (found) => found.map(({ client, host }) => h("p", "", `The other members of ${group} get the partitions of ${client} from ${host.replace(/^\//, "")}.`)),
    parameters: () => ({ group, member }),
    done: (removed) => toast(`Removed ${plural(removed.length, "member")}`),
  });
}

/** @param {string} group */
export function removeGroup(group) {
  act("group/delete", {
    title: `Delete ${group}?`,
    verb: "Delete",
    isDestructive: true,
    content: h("p", "", "This cannot be undone."),
    parameters: () => ({ group }),
    done: () => location.assign(address("groups")),
  });
}
