// The page's own button or link for a command that a message suggests. A button only opens the dialog of that change.

import { act } from "./action.js";
import { address, button, h } from "./dom.js";
import { changePause, removeGroup, removeMember, seek } from "./pages/groups.js";
import { setPassword } from "./pages/access.js";
import { cancel, drain, undrain } from "./pages/rebalance.js";
import { pageSignal } from "./panel.js";
import { Permit, may } from "./rights.js";
import { affectsRecords } from "./settings.js";

/** @typedef {Record<string, string[] | undefined>} Flags the values of each flag; a switch has none */
/** @typedef {{flags?: string, operandCount: number, control: (operands: string[], flags: Flags) => Child}} Remedy `flags` are all that it can follow */

/** @type {Record<string, Remedy | undefined>} */
const REMEDIES = {
  "group seek": {
    flags: "-t --to --live --dry-run",
    operandCount: 1,
    control: ([group], flags) =>
      only({ group }, "read", opener("Reset offsets", () => seek(group, { to: flags["--to"]?.[0], topic: flags["-t"]?.[0], isLive: "--live" in flags }))),
  },
  "group pause": { flags: "-t", operandCount: 1, control: ([group], flags) => only({ group }, "pause", opener("Pause", () => changePause(group, false, flags["-t"]?.[0]))) },
  "group resume": { operandCount: 1, control: ([group]) => only({ group }, "pause", opener("Resume", () => changePause(group, true))) },
  "group delete": { operandCount: 1, control: ([group]) => only({ group }, "delete", opener("Delete group", () => removeGroup(group))) },
  "group remove-member": { operandCount: 2, control: ([group, member]) => only({ group }, "read", opener("Remove member", () => removeMember(group, member))) },
  "group describe": { operandCount: 1, control: ([group]) => show("the group", address("groups", group)) },
  "group explain": { operandCount: 1, control: ([group]) => show("the group", address("groups", group)) },
  "topic alter": {
    flags: "--set --unset --append",
    operandCount: 1,
    control: ([topic], flags) => only({ topic }, "alter_configs", opener("Change the topic", () => alter(topic, flags))),
  },
  "topic describe": { operandCount: 1, control: ([topic]) => show("the topic", address("topics", topic, "partitions")) },
  "topic why-kept": { operandCount: 1, control: ([topic]) => only({ topic }, "describe_configs", show("its retention", address("topics", topic, "retention"))) },
  "topic consume": {
    flags: "-p -o -c --to --json",
    operandCount: 1,
    control: ([topic], flags) => {
      const search = { start: "Offset", offset: flags["-o"]?.[0] ?? "", partition: flags["-p"]?.[0] ?? "" };
      return /^\d+$/.test(search.offset) && only({ topic }, "read", show("the record", `${address("topics", topic, "records")}?${new URLSearchParams(search)}`));
    },
  },
  "broker drain": { operandCount: 1, control: ([id]) => /^\d+$/.test(id) && may("move") && opener(`Drain broker ${id}`, () => drain(Number(id))) },
  "broker undrain": { operandCount: 1, control: ([id]) => /^\d+$/.test(id) && may("move") && opener(`Undrain broker ${id}`, () => undrain(Number(id))) },
  "broker list": { operandCount: 0, control: () => may("describe") && show("the brokers", address("brokers")) },
  "rebalance cancel": { operandCount: 0, control: () => may("move") && opener("Cancel plan", () => cancel()) },
  "rebalance plan": { operandCount: 0, control: () => may("describe") && show("a plan", address("rebalance")) },
  "cluster config": {
    operandCount: 3,
    control: ([verb, key, value]) => verb === "set" && may("alter_configs") && opener("Change the setting", () => configure(key, value)),
  },
  "cluster health": { operandCount: 0, control: () => may("describe") && show("the overview", address("")) },
  "link list": { operandCount: 0, control: () => may("describe") && show("the links", address("links")) },
  "link status": { operandCount: 1, control: ([name]) => may("describe") && show("the link", address("links", name)) },
  "txn list": { flags: "--open", operandCount: 0, control: () => show("the transactions", address("transactions")) },
  "user set-password": { operandCount: 1, control: ([user]) => may("alter") && opener("Set password", () => setPassword(user)) },
};
const CONNECTION_FLAGS = ["-b", "--tls", "--oauth-token-file", "--sasl-user", "--sasl-mechanism"];
const SWITCHES = new Set(["--tls", "--live", "--dry-run", "--json", "--open"]);

/** Nothing unless the page can do all that the command says. @param {string} command @returns {Child} */
export function remedy(command) {
  const [, noun, verb, ...rest] = words(command);
  const found = REMEDIES[`${noun} ${verb}`];
  if (!found) return null;
  const known = [...CONNECTION_FLAGS, ...(found.flags?.split(" ") ?? [])];
  const [operands, flags] = [/** @type {string[]} */ ([]), /** @type {Flags} */ ({})];
  for (let word = rest.shift(); word !== undefined; word = rest.shift()) {
    if (word === "--") operands.push(...rest.splice(0));
    else if (!word.startsWith("-")) operands.push(word);
    else if (!known.includes(word)) return null;
    else flags[word] = [...(flags[word] ?? []), ...(SWITCHES.has(word) ? [] : rest.splice(0, 1))];
  }
  return operands.length === found.operandCount && found.control(operands, flags);
}

/** Splits as a shell does. A command with escaped bytes has no words. @param {string} command */
function words(command) {
  if (command.includes("$'")) return [];
  const unquote = (/** @type {string} */ word) => word.replace(/'([^']*)'|"((?:\\.|[^"\\])*)"|\\(.)/g, (_, single, double, escaped) => single ?? double?.replace(/\\([$"\\])/g, "$1") ?? escaped);
  return (command.match(/(?:'[^']*'|"(?:\\.|[^"\\])*"|\\.|[^\s'"\\])+/g) ?? []).map(unquote);
}

/** It closes the dialog that suggests it, whose preview the change would outdate. @param {string} label @param {() => unknown} open */
function opener(label, open) {
  const replace = () => {
    document.querySelectorAll("dialog").forEach((one) => one.close());
    open();
  };
  return button(label, replace, "remedy");
}

/** Hidden on the page that it names. @param {string} subject @param {string} href */
const show = (subject, href) => h("a", { href, className: "remedy", hidden: href === location.hash }, `Show ${subject}`);

/** By page and resource, so that a refresh asks for no rights. @type {WeakMap<AbortSignal, Map<string, Permit>>} */
const permits = new WeakMap();

/** @param {Record<string, string>} resource @param {Right} right @param {HTMLElement} control */
function only(resource, right, control) {
  const [known, key] = [permits.get(pageSignal()) ?? new Map(), JSON.stringify(resource)];
  permits.set(pageSignal(), known);
  if (!known.has(key)) known.set(key, new Permit(resource));
  return known.get(key).only(right, control);
}

/** @param {string} topic @param {Flags} flags */
function alter(topic, { "--set": set, "--unset": unset, "--append": append }) {
  act("topic/alter", {
    title: `Change ${topic}?`,
    verb: "Change",
    topic,
    isDestructive: [set, unset, append].flat().some((setting) => setting && affectsRecords(setting)),
    content: null,
    parameters: () => ({ topic, set, unset, append }),
  });
}

/** @param {string} key @param {string} value */
function configure(key, value) {
  act("cluster/config/set", { title: `Change ${key}?`, verb: "Change", isDestructive: affectsRecords(key), content: null, parameters: () => ({ set: `${key}=${value}` }) });
}
