// The list of subjects, one subject's versions, the differences between two, and the form for a new one.

import { act, lines } from "../action.js";
import { get } from "../api.js";
import { address, button, command, empty, failure, field, fill, h, heading, input, link, muted, notices, select, stats, toast } from "../dom.js";
import { NONE, count } from "../format.js";
import { card, pageSignal } from "../panel.js";
import { Permit, may } from "../rights.js";
import { Table, pager } from "../table.js";

const PAGE_SIZE = 50;
/** @type {Record<string, string>} */
const FORMATS = { AVRO: "Avro", PROTOBUF: "Protobuf", JSON: "JSON Schema" };

/** @param {string} [subject] @param {string} [version] */
export function schemas(subject, version) {
  if (subject) return details(subject, version);
  const id = new URLSearchParams(location.hash.split("?")[1]).get("id");
  if (id) return [heading(`Schema ${id}`, null, "schemas"), list({ id }, empty("No subject has this schema", "Its versions may have been deleted."))];
  const action = may("register_schema") && button("Register a schema", () => register(""), "primary");
  return [heading("Schemas", action), list({}, empty("No subjects", "Serializers register their schemas, and so does thalweg schema register."), true)];
}

/** @param {string} topic @param {Permit} permit */
export function subjectsOf(topic, permit) {
  const subjects = list({ topic }, empty("This topic has no subjects", `Their names would be ${topic}-key and ${topic}-value.`));
  return [subjects, h("div", "actions", permit.only("write", button("Register a schema", () => register(`${topic}-value`))))];
}

/** The node searches and pages, because there can be 100,000. @param {Record<string, string>} query @param {Child} none */
function list(query, none, hasFilter = false) {
  const filter = input("filter", { type: "search", placeholder: "Filter subjects", ariaLabel: "Filter subjects" });
  const [total, body, table] = [muted(""), h("div", ""), new Table({ none: empty("Nothing matches the filter") })];
  const element = card("", hasFilter && h("div", "toolbar", filter, total), body);
  const load = loader(element, body);
  /** @param {number} page @returns {Promise<void>} */
  const turnTo = (page) =>
    load("schema/subjects", { ...query, contains: filter.value, skip: String(page * PAGE_SIZE) }, (data) => {
      const last = Math.max(0, Math.ceil(data.matching / PAGE_SIZE) - 1);
      fill(total, `${count(data.matching)} of ${count(data.total)}`);
      if (!data.total) return none;
      return [
        table.show(data.subjects, [
          { name: "Subject", show: ({ subject, version }) => versionLink(subject, query.id ? version : null) },
          { name: "Format", show: ({ type }) => type && formatName(type) },
          { name: query.id ? "Version" : "Latest version", show: (row) => row.version, className: "figure" },
          { name: "Schema id", show: (row) => row.id, className: "figure" },
        ]),
        h("div", "pager", pager(page, last, turnTo)),
      ];
    });
  let timer = 0;
  filter.oninput = () => {
    clearTimeout(timer);
    element.ariaBusy = "true";
    timer = setTimeout(turnTo, 200, 0);
  };
  turnTo(0);
  return element;
}

/** @param {string} subject @param {string} [version] */
function details(subject, version) {
  const [body, changes, actions] = [h("div", ""), h("div", "outcome"), h("div", "outcome")];
  const element = card("", body);
  const permit = new Permit({ topic: subject.replace(/(?<=.)-(key|value)$/, "") });
  loader(element, body)("schema/subject", { subject, ...(version && { version }) }, (data) => {
    const versions = [...new Set([...data.versions, data.version])].sort((a, b) => b - a);
    const chosen = select("version", versions.map(String), String(data.version));
    chosen.ariaLabel = "Version";
    chosen.onchange = () => location.assign(address("schemas", subject, chosen.value));
    fill(actions, permit.only("write", button("New version", () => register(subject, data), "primary")));
    if (versions.length > 1) fill(changes, differences(subject, data.version, versions));
    return [
      stats({
        Version: [chosen, " ", muted(data.versions.includes(data.version) ? (data.version === versions[0] ? "latest" : "") : "deleted")],
        "Schema id": data.id,
        Format: formatName(data.type),
        Compatibility: data.compatibility ?? NONE,
        ...(data.topic && { Topic: link("topics", data.topic) }),
      }),
      new Table({ none: "" }).show(data.references, [
        { name: "Reference", show: (row) => row.name, className: "mono" },
        { name: "Subject", show: (row) => (row.may_read ? versionLink(row.subject, row.version) : [row.subject, " ", muted("no permission")]) },
        { name: "Version", show: (row) => row.version, className: "figure" },
      ]),
      h("div", "padded", h("pre", { tabIndex: 0, ariaLabel: "Schema text" }, data.text)),
    ];
  });
  return [heading(subject, actions, "schemas"), element, changes];
}

/** @param {string} subject @param {Routes["schema/subject"]} [base] the version to start from */
function register(subject, base) {
  const formats = Object.entries(FORMATS).map(([value, name]) => h("option", { value, selected: value === base?.type }, name));
  const references = base?.references.map((one) => `${one.name}=${one.subject}:${one.version}`).join("\n") ?? "";
  act("schema/register", {
    title: "Register a schema",
    verb: "Register",
    content: [
      h("div", "row", [
        field("Subject", input("subject", { required: true, value: subject, placeholder: "TOPIC-value" })),
        field("Format", h("select", { name: "type" }, formats)),
      ]),
      field("Schema", h("textarea", { name: "schema", required: true, rows: 12, spellcheck: false, value: base?.text ?? "" })),
      field("References", h("textarea", { name: "reference", spellcheck: false, value: references }), "One NAME=SUBJECT:VERSION per line"),
    ],
    parameters: (form) => ({ ...form, reference: lines(form.reference) }),
    // The only note says that the subject is new.
    preview: ({ version }, notes) =>
      version ? h("p", "notice info", `This schema is already version ${version}.`) : h("p", "notice good", `The schema is valid${notes.length ? "" : " and compatible"}.`),
    done: (data) => {
      toast(`The schema has id ${data.id}`);
      location.assign(address("schemas", data.subject, String(data.version ?? "latest")));
    },
  });
}

/** From the older to the newer version. @param {string} subject @param {number} version @param {number[]} versions newest first */
function differences(subject, version, versions) {
  const others = versions.filter((one) => one !== version);
  const other = select("compare", others.map(String), String(others.find((one) => one < version) ?? others.at(-1)));
  const body = h("div", "");
  const element = card("Differences", h("div", "toolbar", field("Compare with version", other)), body);
  const load = loader(element, body);
  /** @param {DiffLine} line */
  const show = ({ change, text }) => (change === "same" ? h("span", "", `  ${text}`) : change === "added" ? h("ins", "good", `+ ${text}`) : h("del", "bad", `- ${text}`));
  const compare = () => {
    const [from, to] = [Math.min(version, Number(other.value)), Math.max(version, Number(other.value))];
    load("schema/diff", { subject, from: String(from), to: String(to) }, ({ hunks }) => {
      if (!hunks.length) return empty(`Versions ${from} and ${to} differ at most in their layout`);
      const rows = hunks.map((hunk, index) => [index > 0 && muted("  …"), hunk.map(show)]);
      return h("div", "padded", muted(`From version ${from} to version ${to}`), h("pre", { className: "diff", tabIndex: 0, ariaLabel: "Differences" }, rows));
    });
  };
  other.onchange = compare;
  compare();
  return element;
}

/** Fills `body` from the newest request. Schemas rarely change, so nothing is polled. @param {HTMLElement} element @param {HTMLElement} body */
function loader(element, body) {
  const signal = pageSignal();
  let newest = 0;
  fill(body, h("div", "empty", "Loading…"));
  /** @template {keyof Routes} R @param {R} route @param {Record<string, string>} query @param {(data: Routes[R]) => Child} render */
  async function load(route, query, render) {
    const turn = ++newest;
    element.ariaBusy = "true";
    try {
      const reply = await get(route, query, signal);
      if (turn === newest) fill(body, notices(reply.notes), render(reply.data), command(reply.command));
    } catch (error) {
      if (turn === newest) fill(body, failure(error));
    }
    if (turn === newest) element.ariaBusy = "false";
  }
  return load;
}

/** @param {string} subject @param {number | null} version */
const versionLink = (subject, version) => h("a", { href: address("schemas", subject, ...(version ? [String(version)] : [])) }, subject);

/** @param {string} type */
const formatName = (type) => FORMATS[type] ?? type;
