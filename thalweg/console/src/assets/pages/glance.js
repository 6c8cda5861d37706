// A topic's size, retention, protection and limits in a few words.

import { ApiError, get } from "../api.js";
import { address, badge, fill, h } from "../dom.js";
import { NONE, bytes, count, plural, span, time } from "../format.js";
import { Feed, missing } from "../panel.js";

/** The line below a topic's name. It leaves out what the user may not see. @param {string} topic */
export function glance(topic) {
  const [details, usage] = [new Feed("topic/describe", { topic }, 15_000), new Feed("topic/usage", {}, 15_000)];
  const [limits, element] = [new Feed("limit/list", {}, 15_000), h("div", "glance")];
  const update = () => {
    if (!details.reply) return fill(element);
    const [{ partitions, configs, link }] = details.reply.data;
    const size = usage.reply?.data[topic]?.size_bytes;
    const uploaded = partitions.reduce((sum, { tier }) => sum + (tier?.bucket_bytes ?? 0), 0);
    const policy = Object.fromEntries(configs.map(({ name, value }) => [name, value]));
    const facts = [
      plural(partitions.length, "partition"),
      size !== undefined && `${usage.reply?.notes.length ? "At least " : ""}${bytes(size)} on disk${partitions[0].replicas.length > 1 ? ", all replicas" : ""}`,
      uploaded > 0 && `${bytes(uploaded)} in the bucket`,
      configs.length > 0 && `Retention: ${kept(policy)}`,
      link && h("a", { href: address("links", link.link) }, `Copied by ${link.link}`),
      protection(policy),
      ...limitsOn(topic, limits).map(limitUsage),
    ];
    fill(element, facts.map((fact) => fact && h("span", "", fact)));
  };
  for (const feed of [details, usage, limits]) feed.listeners.push(update);
  return [element, missing(details, `Topic ${topic} does not exist`, deletion(topic, details))];
}

/** Says so while a missing topic can be restored. @param {string} topic @param {Feed<"topic/describe">} details */
function deletion(topic, details) {
  const element = h("span", "");
  details.listeners.push(async () => {
    if (!(details.error instanceof ApiError && details.error.status === 404)) return;
    const found = (await get("topic/deleted").catch(() => undefined))?.data.find((one) => one.topic === topic);
    fill(element, found && [`It was deleted at ${time(found.deleted_at_ms, "min")}, and is still among the `, h("a", { href: address("topics") }, "deleted topics"), "."]);
  });
  return element;
}

/** @param {Policy | undefined} policy */
export const protection = (policy) =>
  policy?.["deletion.protection"]?.trim().toLowerCase() === "true" && h("span", { className: "chip info", title: "deletion.protection is true" }, "Protected");

/** @param {string} topic @param {Feed<"limit/list">} limits */
export const limitsOn = (topic, limits) => limits.reply?.data.filter(({ prefixes }) => prefixes.some((prefix) => topic.startsWith(prefix))) ?? [];

/** Of all topics under the limit. @param {Limit} one */
function limitUsage(one) {
  const shares = [one.partitions !== null && `${count(one.used_partitions)} of ${plural(one.partitions, "partition")}`, one.bytes !== null && `${bytes(one.used_bytes)} of ${bytes(one.bytes)}`];
  const text = shares.filter(Boolean).join(", ");
  return text && [`Limit ${one.name}: ${text} `, one.is_full && badge("bad", "Full: records are refused")];
}

/** @param {Policy | undefined} policy */
export function kept(policy, namesGroups = true) {
  if (!policy) return NONE;
  const [ms, size] = [limit(policy, "retention.ms"), limit(policy, "retention.bytes")];
  const readers = policy["retention.groups"] ? ` (longer if unread${namesGroups ? ` by ${policy["retention.groups"]}` : ""})` : "";
  const limits = [ms < Infinity && span(ms) + readers, size < Infinity && `${bytes(size)} per partition`].filter(Boolean).join(" or ");
  return [policy["cleanup.policy"]?.includes("compact") && "compacted", limits].filter(Boolean).join(", ") || "unlimited";
}

/** Infinity if it does not apply. @param {Policy} policy @param {string} key */
export function limit(policy, key) {
  const value = Number(policy[key] ?? -1);
  return policy["cleanup.policy"]?.includes("delete") && value >= 0 && Number.isSafeInteger(value) ? value : Infinity;
}
