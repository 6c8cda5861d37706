// The frame: login, navigation, theme and keyboard shortcuts.

import { TOKEN, get, post } from "./api.js";
import { address, button, dialog, empty, failure, field, fill, h, heading, input, muted, remedies, svg, toasts } from "./dom.js";
import { access } from "./pages/access.js";
import { brokers } from "./pages/brokers.js";
import { groups } from "./pages/groups.js";
import { links } from "./pages/links.js";
import { overview } from "./pages/overview.js";
import { quotas } from "./pages/quotas.js";
import { rebalance } from "./pages/rebalance.js";
import { schemas } from "./pages/schemas.js";
import { topics } from "./pages/topics.js";
import { transactions } from "./pages/transactions.js";
import { leavePage } from "./panel.js";
import { remedy } from "./remedies.js";
import { briefly, cluster, may } from "./rights.js";

/** @type {{path: string, name: string, key: string, page: (...path: string[]) => Child, icon: string, needs?: keyof Rights}[]} */
const SECTIONS = [
  { path: "", name: "Overview", key: "o", page: overview, needs: "describe", icon: "M1 8h3l2-5 4 10 2-5h3" },
  { path: "topics", name: "Topics", key: "t", page: topics, icon: "M2 4h12M2 8h8M2 12h10" },
  { path: "schemas", name: "Schemas", key: "s", page: schemas, icon: "M6 2C3 2 5.5 8 2 8c3.5 0 1 6 4 6M10 2c3 0 .5 6 4 6-3.5 0-1 6-4 6" },
  { path: "groups", name: "Groups", key: "g", page: groups, icon: "M1 8h5M10 4H6v8h4M10 2h4v4h-4zM10 10h4v4h-4z" },
  { path: "brokers", name: "Brokers", key: "b", page: brokers, needs: "describe", icon: "M2 2.5h12v4H2zM2 9.5h12v4H2zM4.5 4.5h.1M4.5 11.5h.1" },
  { path: "rebalance", name: "Rebalancing", key: "r", page: rebalance, needs: "describe", icon: "M2 5h12l-3-3M14 11H2l3 3" },
  { path: "links", name: "Links", key: "l", page: links, needs: "describe", icon: "M6 5H4.5a3 3 0 0 0 0 6H6M10 5h1.5a3 3 0 0 1 0 6H10M5.5 8h5" },
  { path: "transactions", name: "Transactions", key: "x", page: transactions, icon: "M4 2H2v12h2M12 2h2v12h-2M5 8l2 2 4-4" },
  { path: "access", name: "Users and ACLs", key: "u", page: access, needs: "describe", icon: "M3 7h10v7H3zM5 7V5a3 3 0 0 1 6 0v2" },
  { path: "quotas", name: "Quotas", key: "q", page: quotas, needs: "describe_configs", icon: "M3 13a6.5 6.5 0 1 1 10 0M8 9l3-3" },
];
const THEME = "thalweg.theme";

const main = h("main", { tabIndex: -1 });
const navigation = h("nav", { ariaLabel: "Sections" });
const brand = () => h("div", "brand", h("img", { src: "assets/icon.svg", alt: "" }), "Thalweg");

/** A login proxy adds the identity provider's token to each request. */
let hasAccessToken = false;
const permitted = () => SECTIONS.filter(({ needs }) => !needs || may(needs));

async function start(isAfterLogin = false) {
  try {
    const { needs_login, user, has_access_token, version } = (await get("session")).data;
    hasAccessToken = has_access_token;
    if (needs_login && user === null) return showLogin();
    await loadRights(isAfterLogin);
    const account = user !== null && [h("strong", "", user), !hasAccessToken && button("Log out", logOut, "quiet")];
    const tools = [button("Switch theme", switchTheme, "quiet"), button("Keyboard shortcuts", showShortcuts, "quiet wide")];
    const side = h("aside", "", brand(), navigation, h("footer", "", account, tools, muted(`Version ${version}`)));
    fill(document.body, button("Skip to content", () => main.focus(), "skip"), side, main, toasts);
    showPage();
  } catch (error) {
    fill(document.body, h("main", "login card", brand(), failure(error), button("Try again", () => start())));
  }
}

/** @param {boolean} isAfterLogin the address may then still be that of the previous user */
async function loadRights(isAfterLogin) {
  cluster.rights = undefined;
  const token = localStorage.getItem(TOKEN);
  const load = async () => {
    const reply = await get("cluster/rights").catch(() => undefined);
    if (token !== localStorage.getItem(TOKEN)) return;
    cluster.rights = reply?.data;
    const isDenied = SECTIONS.some((section) => section.path === addressPath()[0] && !permitted().includes(section));
    if (isAfterLogin && isDenied) history.replaceState(null, "", address(""));
    if (Object.values(cluster.rights ?? {}).includes(false)) showPage();
  };
  await briefly(load());
}

function showLogin() {
  leavePage();
  fill(main);
  fill(toasts);
  document.title = "Log in · Thalweg";
  const user = input("user", { required: true, autocomplete: "username" });
  const password = input("password", { required: true, type: "password", autocomplete: "current-password" });
  const outcome = h("div", "outcome", !isSecureContext && h("p", "notice warn", "This connection does not encrypt your password."));
  const form = h("form", "", field("User", user), field("Password", password), outcome, h("button", "primary", "Log in"));
  form.onsubmit = async (event) => {
    event.preventDefault();
    try {
      localStorage.setItem(TOKEN, (await post("login", { user: user.value, password: password.value })).data.token);
      await start(true);
    } catch (error) {
      fill(outcome, failure(error));
      password.select();
    }
  };
  const refusal = hasAccessToken && [
    h("p", "notice warn", "Your single sign-on has expired or is not accepted. The node's log has the cause."),
    button("Sign on again", () => location.reload()),
  ];
  fill(document.body, h("main", "login card", brand(), refusal, muted("Log in as a Kafka user. Your ACLs apply."), form));
  user.focus();
}

async function logOut() {
  // If the node is not reachable, the session expires by itself.
  await post("logout", {}).catch(() => {});
  localStorage.removeItem(TOKEN);
  // A refused poll may have opened the form already, and the user may be typing.
  if (main.isConnected) showLogin();
}

const addressPath = () => location.hash.slice(2).split("?")[0].split("/");

function showPage() {
  if (!main.isConnected) return;
  leavePage();
  document.querySelectorAll("dialog").forEach((open) => open.close());
  if (location.hash.length <= 2) history.replaceState(null, "", address(permitted()[0].path));
  const [first, ...rest] = addressPath();
  const entries = permitted().map(({ path, name, icon }) => {
    const picture = svg("svg", { viewBox: "0 0 16 16", "aria-hidden": "true" }, svg("path", { d: icon }));
    return h("a", { href: address(path), ariaCurrent: path === first ? "page" : null }, picture, name);
  });
  fill(navigation, entries);
  const section = SECTIONS.find(({ path }) => path === first);
  try {
    fill(main, section?.page(...rest.map(decodeURIComponent)) ?? [heading("Not found"), empty("There is no such page")]);
  } catch (error) {
    fill(main, failure(error));
  }
  if (!main.contains(document.activeElement)) main.focus();
  for (const current of document.querySelectorAll("nav [aria-current]")) current.scrollIntoView({ block: "nearest", inline: "center" });
  scrollTo(0, 0);
}

function switchTheme() {
  const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  const next = (localStorage.getItem(THEME) || system) === "dark" ? "light" : "dark";
  localStorage.setItem(THEME, next === system ? "" : next);
  applyTheme();
}

function applyTheme() {
  document.documentElement.style.colorScheme = localStorage.getItem(THEME) ?? "";
}

function showShortcuts() {
  const others = [["/", "Filter or search"], ["j", "Next row"], ["k", "Previous row"], ["Esc", "Close a dialog or leave a field"]];
  const rows = [...permitted().map(({ key, name }) => [`g ${key}`, name]), ...others];
  const keys = (/** @type {string} */ text) => text.split(" ").map((key) => h("kbd", "", key));
  dialog("Keyboard shortcuts", h("dl", "pairs", rows.map(([key, name]) => [h("dt", "", keys(key)), h("dd", "", name)])));
}

let isAfterG = false;

/** @param {KeyboardEvent} event */
function onKey(event) {
  const { key, target } = event;
  if (event.ctrlKey || event.metaKey || event.altKey || !main.isConnected || document.querySelector("dialog[open]")) return;
  if (target instanceof Element && target.matches("input, textarea, select")) {
    if (key !== "Escape") return;
    event.preventDefault();
    return main.focus({ preventScroll: true });
  }
  const section = isAfterG && permitted().find((one) => one.key === key);
  isAfterG = key === "g" && !section;
  /** @type {Element | null | undefined} */
  let next;
  if (section) location.hash = address(section.path);
  else if (key === "?") showShortcuts();
  else if (key === "/") next = main.querySelector("[type=search]");
  else if (key === "j" || key === "k") {
    const rows = [...main.querySelectorAll("tbody tr:has(a, button)")];
    next = rows[rows.findIndex((row) => row.contains(document.activeElement)) + (key === "j" ? 1 : -1)]?.querySelector("a, button");
  } else return;
  if (next instanceof HTMLElement) next.focus();
  event.preventDefault();
}

remedies.of = remedy;
addEventListener("keydown", onKey);
addEventListener("hashchange", showPage);
addEventListener("session-ended", () => main.isConnected && showLogin());
addEventListener("storage", (event) => (event.key === TOKEN ? start() : applyTheme()));
applyTheme();
start();
