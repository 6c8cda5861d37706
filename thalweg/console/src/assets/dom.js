// Small elements. Strings become text nodes and are never parsed as markup.

import { ApiError } from "./api.js";
import { localTimes, sentence } from "./format.js";

/**
 * @template {keyof HTMLElementTagNameMap} T
 * @param {T} tag @param {Partial<HTMLElementTagNameMap[T]> | string} properties a string is the class
 * @param {Child[]} children
 */
export function h(tag, properties, ...children) {
  const element = document.createElement(tag);
  if (properties) Object.assign(element, typeof properties === "string" ? { className: properties } : properties);
  element.append(...nodes(children));
  return element;
}

/** @param {string} tag @param {Record<string, string | number>} attributes @param {Child[]} children */
export function svg(tag, attributes, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
  element.append(...nodes(children));
  return element;
}

/** @param {Child} child @returns {(Node | string)[]} */
function nodes(child) {
  if (Array.isArray(child)) return child.flatMap(nodes);
  if (child === null || child === undefined || child === false) return [];
  return [child instanceof Node ? child : String(child)];
}

/** Replaces the children, and keeps the focus on the equivalent control. @param {Element} parent @param {Child[]} children */
export function fill(parent, ...children) {
  const next = nodes(children);
  if (next.length === parent.childNodes.length && next.every((node, i) => node === parent.childNodes[i])) return;
  const focused = document.activeElement;
  const hadFocus = focused && focused !== parent && parent.contains(focused);
  const name = (/** @type {Element} */ control) => control.ariaLabel ?? control.textContent;
  const alike = () => (hadFocus ? [...parent.querySelectorAll(focused.tagName)].filter((one) => name(one) === name(focused)) : []);
  const position = hadFocus ? alike().indexOf(focused) : 0;
  parent.replaceChildren(...next);
  const same = alike()[position];
  if (same instanceof HTMLElement) same.focus({ preventScroll: true });
}

/** @param {string[]} path */
export const address = (...path) => `#/${path.map(encodeURIComponent).join("/")}`;

/** @param {string} section @param {string} name */
export const link = (section, name, text = name || "(empty name)") => h("a", { href: address(section, name) }, text);

/** @param {string} text @param {() => unknown} onclick @param {string} [ariaLabel] */
export const button = (text, onclick, className = "", ariaLabel) => h("button", { type: "button", onclick, className, ariaLabel }, text);

/** @param {Tone} tone @param {string} text */
export const badge = (tone, text) => h("span", `badge ${tone}`, text);

/** @param {Child} text */
export const muted = (text) => h("span", "muted", text);

/** @param {Child} text */
export const mono = (text) => h("span", "mono", text);

/** @param {string} title @param {Child} [hint] */
export const empty = (title, hint) => h("div", "empty", h("strong", "", title), h("div", "", hint));

/** @param {string} label @param {HTMLElement} control @param {string} [hint] */
export const field = (label, control, hint) => h("label", "field", h("span", "", label), control, hint && h("small", "", hint));

/** @param {string} name @param {Partial<HTMLInputElement>} [properties] */
export const input = (name, properties) => h("input", { name, autocomplete: "off", spellcheck: false, ...properties });

/** @param {string} name @param {string} label */
export const checkbox = (name, label, checked = false) => h("label", "check", input(name, { type: "checkbox", checked }), label);

/** @param {string} name @param {string[]} choices @param {string | null} [chosen] */
export const select = (name, choices, chosen) => h("select", { name }, choices.map((one) => h("option", { selected: one === chosen }, one)));

/** @param {Record<string, Child>} figures */
export function stats(figures) {
  return h("dl", "stats", Object.entries(figures).map(([name, value]) => h("div", "", h("dt", "", name), h("dd", "", value))));
}

/** @param {number} share from 0 to 1 @param {Tone} [tone] */
export function bar(share, tone = "info") {
  const filled = h("span", tone);
  filled.style.width = `${Math.min(1, share || 0) * 100}%`;
  return h("span", "bar", filled);
}

/** @param {string} title @param {Child} [actions] @param {string} [section] the page above this one */
export function heading(title, actions, section) {
  document.title = `${title} · Thalweg`;
  const above = section && h("a", { href: address(section), className: "crumb" }, sentence(section));
  return h("header", "heading", above, h("h1", "", title), h("div", "actions", actions));
}

/** Gives the page's own control for a suggested command. The frame sets it, because it needs the pages. @type {{of: (command: string) => Child}} */
export const remedies = { of: () => null };

/** A message of the command line, with its `commands` as code. @param {string} text */
export function prose(text, hasControls = true) {
  return sentence(text).split(/`(thalweg [^`]*)`/).map((part, i) => (i % 2 ? [h("code", "", part), hasControls && remedies.of(part)] : localTimes(part)));
}

/** @param {string[]} texts */
export const notices = (texts) => texts.map((text) => h("p", "notice warn", prose(text)));

/** @param {Tone} tone @param {Fault} fault */
export const fault = (tone, { problem, effects = [], remedy }) =>
  h("div", `fault ${tone}`, h("strong", "", prose(problem, false)), effects.map((effect) => h("div", "", prose(effect))), h("p", "", prose(remedy)));

/** @param {unknown} error */
export function failure(error) {
  const text = error instanceof Error ? error.message : String(error);
  const status = error instanceof ApiError ? error.status : 0;
  if (status === 403) return h("div", { className: "denied", role: "alert" }, empty("Access denied", prose(text.replace(/^.*_FAILED\): /, ""))));
  if (status === 501) return empty("ACLs are off", "Start the brokers with authorizer.enable=true to use them.");
  return h("p", { className: "notice bad", role: "alert" }, prose(text));
}

/** @param {string | null} text */
export function command(text) {
  if (!text) return null;
  const code = h("code", "", text);
  const needed = Object.entries({ THALWEG_TLS_CA: " --tls", THALWEG_SASL_PASSWORD: " --sasl-user" }).filter(([, flag]) => text.includes(flag));
  const message = needed.length ? `Copied. Set ${needed.map(([variable]) => variable).join(" and ")} where you run it.` : "Copied";
  return h("div", "command", code, button("Copy", () => copy(code, message), "quiet", "Copy the command"));
}

/** @param {Element} element */
export async function copy(element, message = "Copied") {
  try {
    await navigator.clipboard.writeText(element.textContent);
    toast(message);
  } catch {
    // The clipboard needs HTTPS or localhost.
    getSelection()?.selectAllChildren(element);
  }
}

export const toasts = h("div", { className: "toasts", role: "status" });

/** @param {string} text */
export function toast(text) {
  const line = h("p", "", prose(text, false));
  toasts.append(line);
  setTimeout(() => line.remove(), 3_000 + 50 * text.length);
}

/** Opens a modal dialog. @param {string} title @param {Child} content */
export function dialog(title, content, className = "") {
  const close = button("×", () => element.close(), "quiet close", "Close");
  const element = h("dialog", { className, ariaLabel: title }, h("h2", "", title), content, close);
  if (!element.querySelector("form")) element.setAttribute("closedby", "any");
  element.onclose = () => element.remove();
  document.body.append(element);
  element.showModal();
  return element;
}
