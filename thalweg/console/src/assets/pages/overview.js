// Health, throughput, brokers, disks and coordinators.

import { badge, bar, empty, fault, fill, h, heading, mono, muted, prose } from "../dom.js";
import { bytes, compact, plural, rate, sentence } from "../format.js";
import { Feed, panel } from "../panel.js";
import { binaryCeiling, plot } from "../plot.js";
import { Table, figure, text } from "../table.js";
import { BROKER_COLUMNS } from "./brokers.js";
import { groupProblems, queueProblems } from "./groups.js";
import { linkList } from "./links.js";

export function overview() {
  const [cluster, brokers, summary] = [new Feed("cluster/brokers"), new Table(), muted("")];
  const brokerPanel = panel("Brokers", cluster, (data) => {
    fill(summary, `${plural(data.topics, "topic")} · ${plural(data.partitions, "partition")} · cluster `, mono(data.cluster_id));
    return brokers.show(data.brokers, BROKER_COLUMNS);
  });
  return [heading("Overview", summary), health(), groupProblems(), queueProblems(), links(), throughput(), brokerPanel, h("div", "columns", disks(cluster), coordinators())];
}

function health() {
  const details = h("details", "health");
  return panel("", new Feed("cluster/health", {}, 10_000), ({ healthy, checks, problems, warnings }) => {
    const [passed, unknown] = ["ok", "unknown"].map((status) => checks.filter((check) => check.status === status));
    const title = healthy ? "The cluster is healthy" : problems.length ? `The cluster has ${plural(problems.length, "problem")}` : "The cluster's health is not known";
    const tally = `${passed.length} of ${checks.length} checks pass${unknown.length ? ` · ${unknown.length} could not run` : ""}`;
    fill(
      details,
      h("summary", healthy ? "good" : problems.length ? "bad" : "warn", h("strong", "", title), muted(tally)),
      h("dl", "pairs", passed.map(({ check, detail }) => [h("dt", "", sentence(check)), h("dd", "", detail)])),
    );
    const skipped = h("div", "fault plain", h("strong", "", `${plural(unknown.length, "check")} could not run`), unknown.map(({ problem }) => h("p", "", prose(problem))));
    return [details, problems.map((one) => fault("bad", one)), unknown.length > 0 && skipped, warnings.map((one) => fault("warn", one))];
  });
}

/** Hidden in a cluster without links. */
function links() {
  const feed = new Feed("link/list");
  const element = linkList("Links", feed);
  element.hidden = true;
  feed.listeners.push(() => (element.hidden = !feed.reply?.data.length));
  return element;
}

function throughput() {
  return panel("", new Feed("cluster/throughput"), (samples) =>
    h("div", "plots", [
      plot("Produced", samples.map((one) => [one.time_ms, one.bytes_in]), rate, binaryCeiling),
      plot("Consumed", samples.map((one) => [one.time_ms, one.bytes_out]), rate, binaryCeiling),
      plot("Records produced", samples.map((one) => [one.time_ms, one.records_in]), (value) => `${compact(value)}/s`),
    ]),
  );
}

/** @param {Feed<"cluster/brokers">} cluster */
function disks(cluster) {
  const table = new Table();
  const used = (/** @type {LogDir} */ dir) => (dir.total_bytes ? 1 - dir.usable_bytes / dir.total_bytes : 0);
  const gauge = (/** @type {number} */ share) =>
    h("span", "gauge", bar(share, share > 0.95 ? "bad" : share > 0.85 ? "warn" : "info"), `${Math.round(share * 100)}%`);
  const render = (/** @type {Routes["cluster/brokers"]} */ { brokers }) =>
    table.show(brokers.flatMap(({ broker, log_dirs }) => log_dirs.map((dir) => ({ broker, ...dir }))), [
      text("Broker", (row) => row.broker),
      text("Directory", (row) => row.path, (row) => mono(row.path)),
      text("Used", used, (row) => (row.error ? badge("bad", "Offline") : gauge(used(row)))),
      figure("Free", (row) => row.usable_bytes, bytes),
    ]);
  return panel("Disks", cluster, render, { isSecondary: true });
}

function coordinators() {
  const table = new Table({ none: empty("No coordinator responds") });
  const render = (/** @type {Routes["cluster/coordinators"]} */ { leader, members }) =>
    table.show(members, [
      text("ID", (row) => row.id),
      text("State", (row) => row.state, ({ state }) => (state === "ok" ? badge("good", "In sync") : badge("bad", sentence(state)))),
      text("Role", (row) => (row.id === leader ? "Leader" : row.is_voter ? "Voter" : "Learner")),
      text("Address", (row) => row.address, (row) => mono(row.address)),
      figure("Lag", (row) => row.lag_count),
    ]);
  return panel("Coordinators", new Feed("cluster/coordinators", {}, 10_000), render, { isSecondary: true });
}
