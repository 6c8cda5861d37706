// The table of ACLs, and the forms that add and delete them.

import { act } from "../action.js";
import { badge, button, checkbox, empty, field, fill, h, input, mono, notices, select } from "../dom.js";
import { Feed, panel } from "../panel.js";
import { may } from "../rights.js";
import { Table, controls, text } from "../table.js";

/** @type {import("../table.js").Column<Acl>[]} */
const COLUMNS = [
  text("Principal", (row) => row.principal),
  text("Permission", (row) => row.permission, ({ permission }) => badge(permission === "Allow" ? "good" : "bad", permission)),
  text("Operation", (row) => row.operation),
  text("Resource", (row) => row.resource_type),
  text("Name", (row) => row.name, (row) => mono(row.name)),
  text("Pattern", (row) => row.pattern),
  text("Host", (row) => row.host),
];

/** The parameter that names each type of resource, and the operations on it. @type {Record<string, [string, string]>} */
const RESOURCES = {
  Topic: ["topic", "Read Write Create Delete Alter Describe DescribeConfigs AlterConfigs All"],
  Group: ["group", "Read Delete Describe DescribeConfigs AlterConfigs All"],
  TransactionalId: ["transactional_id", "Write Describe All"],
  Cluster: ["cluster", "Create Delete Alter Describe DescribeConfigs AlterConfigs ClusterAction IdempotentWrite All"],
};

export function acls() {
  const table = new Table({ filter: "Filter ACLs", none: empty("No ACLs") });
  const control = (/** @type {Acl} */ row) =>
    row.resource_type in RESOURCES &&
    may("alter") && button("Delete", () => remove(row), "quiet", `Delete ${row.permission} ${row.operation} on ${row.name} for ${row.principal}`);
  return panel("ACLs", new Feed("acl/list"), (rows) => table.show(rows, [...COLUMNS, controls(control)]));
}

export function addAcls() {
  const [table, details] = [new Table({ pageSize: 8 }), h("div", "outcome")];
  const [role, type] = [select("role", ["Consumer", "Producer", "Chosen operations"]), select("type", Object.keys(RESOURCES))];
  const name = (/** @type {string} */ key, /** @type {string} */ label) => field(label, input(key, { required: true, placeholder: "A name, or * for all" }));
  const [topic, group, resource] = [name("topic", "Topic"), name("group", "Group"), name("name", "Name")];
  const transactional = field("Transactional id", input("transactional_id", { placeholder: "None" }));
  const prefixed = checkbox("prefixed", "The names are prefixes");
  const showDetails = () => {
    if (role.value !== "Chosen operations") return fill(details, h("div", "row", topic, role.value === "Consumer" ? group : transactional), prefixed);
    const isNamed = type.value !== "Cluster";
    const operations = RESOURCES[type.value][1].split(" ").map((operation) => checkbox(operation, operation));
    const choices = h("div", { className: "choices", role: "group", ariaLabel: "Operations" }, operations);
    fill(details, h("div", "row", field("Resource", type), isNamed && resource), isNamed && prefixed, h("div", "field", h("span", "", "Operations"), choices));
  };
  role.onchange = type.onchange = showDetails;
  showDetails();
  act("acl/add", {
    title: "Add ACLs",
    verb: "Add",
    content: [
      h("div", "row", [
        field("Principal", input("principal", { required: true }), "A user's name, or User:* for all"),
        field("Host", input("host", { placeholder: "Any" }), "An IP address, or 10.0.0.0/8"),
      ]),
      h("div", "row", field("Permission", select("permission", ["Allow", "Deny"])), field("Rights", role)),
      details,
    ],
    parameters: (form) => {
      const shared = { principal: form.principal, host: form.host, deny: form.permission === "Deny", prefixed: Boolean(form.prefixed) };
      if (form.type) return { ...shared, ...named(form.type, form.name), operation: RESOURCES[form.type][1].split(" ").filter((one) => form[one]) };
      return { ...shared, [role.value.toLowerCase()]: true, topic: form.topic, group: form.group, transactional_id: form.transactional_id };
    },
    preview: (rows) => [
      rows[0].permission === "Deny" && rows[0].principal !== "User:*" && notices(["A Deny overrides every Allow, and can lock out all but super users."]),
      table.show(rows, COLUMNS),
    ],
  });
}

/** @param {Acl} acl */
function remove({ principal, permission, operation, resource_type, name, pattern, host }) {
  const [table, deny] = [new Table(), permission === "Deny"];
  act("acl/delete", {
    title: "Delete this ACL?",
    verb: "Delete",
    isDestructive: true,
    content: h("p", "", deny ? "Without this Deny, the principal may gain access." : "Clients that depend on it lose access at once."),
    parameters: () => ({ principal, host, deny, operation, prefixed: pattern === "Prefixed", ...named(resource_type, name) }),
    preview: (rows) => table.show(rows, COLUMNS),
  });
}

/** @param {string} type @param {string | undefined} name */
const named = (type, name) => ({ [RESOURCES[type][0]]: type === "Cluster" || name });
