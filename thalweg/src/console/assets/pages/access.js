// Users and ACLs.

import { badge, empty, h, heading, mono, prose } from "../dom.js";
import { Feed, panel } from "../panel.js";
import { Table, text } from "../table.js";

export function access() {
  const users = new Table({ filter: "Filter users", pageSize: 10, none: empty("No users", prose("Add one with `thalweg user create NAME`.")) });
  const acls = new Table({ filter: "Filter ACLs", none: empty("No ACLs", prose("To add one, see `thalweg acl add --help`.")) });
  return [
    heading("Users and ACLs"),
    panel("Users", new Feed("user/list"), (rows) =>
      users.show(rows, [
        text("User", (row) => row.name),
        text("Mechanisms", undefined, (row) => row.credentials.map(({ mechanism }) => h("span", "chip plain", mechanism))),
      ]),
    ),
    panel("ACLs", new Feed("acl/list"), (rows) =>
      acls.show(rows, [
        text("Principal", (row) => row.principal),
        text("Permission", (row) => row.permission, ({ permission }) => badge(permission === "Allow" ? "good" : "bad", permission)),
        text("Operation", (row) => row.operation),
        text("Resource", (row) => row.resource_type),
        text("Name", (row) => row.name, (row) => mono(row.name)),
        text("Pattern", (row) => row.pattern),
        text("Host", (row) => row.host),
      ]),
    ),
  ];
}
