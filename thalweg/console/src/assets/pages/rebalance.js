// Plans that move replicas: preview, apply, progress, cancel and drain.

import { act } from "../action.js";
import { get } from "../api.js";
import { badge, bar, button, checkbox, command, dialog, empty, failure, fill, h, heading, muted, notices, prose, toast } from "../dom.js";
import { bytes, count, plural, rate, sentence, span } from "../format.js";
import { Feed, card, pageSignal, panel } from "../panel.js";
import { may } from "../rights.js";
import { Table, controls, figure, text } from "../table.js";
import { BROKER_COLUMNS } from "./brokers.js";

export function rebalance() {
  const [status, table] = [new Feed("rebalance/status", {}, 2_000), new Table()];
  const control = (/** @type {Broker} */ { broker, draining }) =>
    draining
      ? button("Undrain", () => undrain(broker), "quiet", `Undrain broker ${broker}`)
      : button("Drain", () => drain(broker), "quiet", `Drain broker ${broker}`);
  const brokers = panel("Brokers", new Feed("cluster/brokers"), (data) => table.show(data.brokers, [...BROKER_COLUMNS, ...(may("move") ? [controls(control)] : [])]));
  const [running, proposal] = [progress(status), h("div", "outcome")];
  // A short plan ends before its progress is shown, so the next status decides what appears.
  const propose = () => fill(proposal, plan(() => ((proposal.hidden = true), showEnd())));
  const showEnd = () => fill(proposal, card("", empty("The plan has ended", button("Propose a new plan", propose))));
  running.hidden = true;
  status.listeners.push(() => {
    if (!status.reply) return;
    const isRunning = status.reply.data.plan !== null;
    if (isRunning && running.hidden) showEnd();
    const hasEnded = !isRunning && !running.hidden;
    [running.hidden, proposal.hidden] = [!isRunning, isRunning];
    if (hasEnded) dispatchEvent(new Event("changed"));
  });
  propose();
  return [heading("Rebalancing"), running, proposal, brokers];
}

/** @param {number[]} ids @param {number[]} others @param {Tone} tone for the ids that are not among the others */
const chips = (ids, others, tone) => ids.map((id) => h("span", `chip ${others.includes(id) ? "plain" : tone}`, id));

/** @type {import("../table.js").Column<Step>[]} */
const STEP_COLUMNS = [
  text("Partition", (row) => `${row.topic}-${row.partition}`),
  text("From", (row) => row.from.join(), (row) => chips(row.from, row.to, "warn")),
  text("To", (row) => row.to.join(), (row) => chips(row.to, row.from, "info")),
  text("Reason", (row) => sentence(row.reason)),
  figure("To copy", (row) => row.bytes, bytes),
];

/** @type {[string, keyof Share, (value: number | null) => string][]} */
const LOADS = [
  ["Replicas", "replicas", count],
  ["Preferred leaders", "leaders", count],
  ["Data", "bytes", bytes],
  ["Traffic in", "bytes_in_per_second", rate],
  ["Traffic out", "bytes_out_per_second", rate],
];

/** @param {() => void} started */
function plan(started) {
  const goals = ["racks", "replicas", "leaders", "traffic", "bytes"].map((goal) => checkbox(goal, sentence(goal), true));
  const [actions, body, signal] = [h("div", "actions"), h("div", "", h("div", "empty", "Planning…")), pageSignal()];
  const form = h("form", "toolbar", muted("Balance"), goals, actions);
  const element = card("Proposed plan", form, body);
  let newest = 0;
  const load = async () => {
    const [turn, chosen] = [++newest, [...new FormData(form).keys()].join()];
    fill(actions);
    element.ariaBusy = String(Boolean(chosen));
    if (!chosen) return fill(body, empty("Choose at least one goal"));
    try {
      const reply = await get("rebalance/plan", { goals: chosen }, signal);
      if (turn !== newest) return;
      const { steps } = reply.data.plan;
      const table = new Table({ pageSize: 8, none: "" }).show(steps, STEP_COLUMNS);
      fill(body, h("div", "padded", picture(reply.data), notices(reply.notes)), table, command(reply.command));
      fill(actions, steps.length > 0 && may("move") && button("Apply plan", () => apply(reply, started), "primary"));
    } catch (error) {
      if (turn !== newest) return;
      fill(body, failure(error));
    }
    element.ariaBusy = "false";
  };
  form.onchange = load;
  form.onsubmit = (event) => event.preventDefault();
  addEventListener("changed", () => element.isConnected && load(), { signal });
  load();
  return element;
}

/** Each broker's load before and after. @param {Routes["rebalance/plan"]} preview */
function picture({ brokers, plan: { steps }, seconds, risk, stuck, limits }) {
  const cell = (/** @type {(typeof brokers)[0]} */ row, /** @type {(typeof LOADS)[0]} */ [, key, format]) => {
    const most = Math.max(1, ...brokers.flatMap((one) => [one.before[key] ?? 0, one.after[key] ?? 0]));
    const [before, after] = [row.before[key], row.after[key]];
    return h("div", "change", bar((before ?? 0) / most, "plain"), muted(format(before)), bar((after ?? 0) / most), h("strong", "", format(after)));
  };
  const copied = bytes(steps.reduce((sum, step) => sum + step.bytes, 0));
  const summary = steps.length ? `${plural(steps.length, "move")}, ${copied} to copy in about ${span(seconds * 1_000)}` : "Nothing to move";
  return [
    h("div", "heading", h("strong", "", summary), h("div", "actions", badge("plain", "Before"), badge("info", "After"))),
    h("div", "shares", [
      ["", ...LOADS.map(([title]) => title)].map(muted),
      brokers.map((row) => [h("span", "", `Broker ${row.broker}`), ...LOADS.map((load) => cell(row, load))]),
    ]),
    steps.length > 0 && h("p", "muted", prose(risk)),
    notices(stuck.slice(0, 1).map((first) => (stuck.length > 1 ? `${first} (and ${count(stuck.length - 1)} more)` : first)).concat(limits)),
  ];
}

/** @param {Feed<"rebalance/status">} status */
function progress(status) {
  const table = new Table({ pageSize: 8 });
  const state = (/** @type {Step} */ { progress: word = "waiting" }) =>
    badge(word === "done" ? "good" : word === "moving" ? "info" : "plain", sentence(word));
  return panel("Plan in progress", status, (data) => {
    if (data.plan === null) return null;
    const facts = muted(`${bytes(data.copied_bytes)} of ${bytes(data.bytes)} copied · started ${span(data.age_ms)} ago`);
    const title = h("strong", "", `${count(data.done)} of ${plural(data.moves, "move")} done`);
    return [
      h("div", "padded", [
        h("div", "heading", title, facts, h("div", "actions", may("move") && button("Cancel plan", () => cancel(data.plan)))),
        bar(data.bytes ? data.copied_bytes / data.bytes : data.done / data.moves),
      ]),
      table.show(data.steps, [...STEP_COLUMNS, text("State", (row) => row.progress, state)]),
    ];
  });
}

/** @param {Reply<Routes["rebalance/plan"]>} reply @param {() => void} started */
function apply(reply, started) {
  act("rebalance/apply", {
    title: "Apply this plan?",
    verb: "Apply",
    content: [picture(reply.data), command(reply.command)],
    parameters: () => ({ plan: reply.data.plan }),
    done: () => {
      toast("The plan has started. It continues if you close this page.");
      started();
    },
  });
}

/** @param {Int64 | null} [id] by default, the plan that runs when the dialog opens */
export function cancel(id) {
  const content = h("p", "", "Finished moves stay. The others are rolled back, and their partial copies are deleted.");
  act("rebalance/cancel", { title: "Cancel the plan?", verb: "Cancel the moves", isDestructive: true, content, parameters: (_, shown) => ({ plan: (id ?? shown?.plan)?.toString() }) });
}

/** @param {number} broker */
export async function drain(broker) {
  const title = `Drain broker ${broker}?`;
  try {
    const { data } = await get("rebalance/plan", { drain: String(broker) });
    const content = [h("p", "", "Its replicas move to other brokers, and it gets no new ones."), picture(data)];
    act("broker/drain", { title, verb: "Drain", isDestructive: true, content, parameters: () => ({ broker }) });
  } catch (error) {
    dialog(title, failure(error));
  }
}

/** @param {number} broker */
export function undrain(broker) {
  const content = h("p", "", "The broker accepts replicas again. A running plan that moves replicas away from it is cancelled.");
  act("broker/undrain", { title: `Undrain broker ${broker}?`, verb: "Undrain", content, parameters: () => ({ broker }) });
}
