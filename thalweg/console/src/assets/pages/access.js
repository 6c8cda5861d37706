// Users and ACLs.

import { act } from "../action.js";
import { button, checkbox, empty, field, h, heading, input, notices } from "../dom.js";
import { Feed, panel } from "../panel.js";
import { may } from "../rights.js";
import { Table, controls, text } from "../table.js";
import { acls, addAcls } from "./acls.js";

export function access() {
  const actions = may("alter") && [button("Create user", () => setPassword()), button("Add ACLs", addAcls, "primary")];
  return [heading("Users and ACLs", actions), users(), acls()];
}

function users() {
  const table = new Table({ filter: "Filter users", pageSize: 10, none: empty("No users", "A user logs in to a SASL listener with a password.") });
  return panel("Users", new Feed("user/list"), (rows) =>
    table.show(rows, [
      text("User", (row) => row.name),
      text("Mechanisms", undefined, (row) => row.credentials.map(({ mechanism }) => h("span", "chip plain", mechanism))),
      controls(({ name }) => may("alter") && [
        button("Set password", () => setPassword(name), "quiet", `Set the password of ${name}`),
        button("Delete", () => remove(name), "quiet", `Delete user ${name}`),
      ]),
    ]),
  );
}

/** Without a `user`, creates one. @param {string} [user] */
export function setPassword(user) {
  const secret = (/** @type {string} */ name) => input(name, { type: "password", required: true, autocomplete: "new-password" });
  const [password, again] = [secret("password"), secret("confirm")];
  password.oninput = again.oninput = () => again.setCustomValidity(again.value === password.value ? "" : "The passwords differ");
  const isNew = user === undefined;
  act(isNew ? "user/create" : "user/set-password", {
    title: isNew ? "Create a user" : `Set the password of ${user}?`,
    verb: isNew ? "Create" : "Set password",
    isDestructive: !isNew,
    content: [
      isNew ? field("Name", input("user", { required: true }), "ACLs refer to it as User:NAME") : h("p", "", "Clients with the old password can no longer log in."),
      h("div", "row", field("Password", password), field("Repeat the password", again)),
      !isNew && checkbox("close_connections", "Close the user's open connections at once"),
      !isSecureContext && notices(["This connection does not encrypt the password."]),
    ],
    parameters: (form) => ({ user: user ?? form.user, password: form.password, ...(form.close_connections ? { close_connections: true } : {}) }),
  });
}

/** @param {string} user */
function remove(user) {
  act("user/delete", { title: `Delete user ${user}?`, verb: "Delete", isDestructive: true, content: null, parameters: () => ({ user }) });
}
