// A table with sorting, a filter and pages. It keeps those when its rows are replaced.

import { button, empty, fill, h, input, muted } from "./dom.js";
import { NONE, count } from "./format.js";

/**
 * @template T
 * @typedef {object} Column
 * @property {string} name
 * @property {(row: T) => string | Int64 | null | undefined} [value] for sorting and filtering
 * @property {(row: T) => Child} [show]
 * @property {string} [className]
 */

/** @template T @param {string} name @param {Column<T>["value"]} value @param {Column<T>["show"]} [show] @returns {Column<T>} */
export const text = (name, value, show) => ({ name, value, show });

/** @template T @param {string} name @param {(row: T) => Int64 | null | undefined} value @returns {Column<T>} */
export const figure = (name, value, format = count) => ({ name, value, show: (row) => format(value(row)), className: "figure" });

/** Without separators, so that it can be pasted. @template T @param {string} name @param {Column<T>["value"]} value @returns {Column<T>} */
export const offset = (name, value) => ({ name, value, className: "figure" });

/** @template T @param {Column<T>["show"]} show @returns {Column<T>} */
export const controls = (show) => ({ name: "", show, className: "figure controls" });

/** A further table of a card, which is left out if it has no rows. @param {string} title @param {Child} table */
export const titled = (title, table) => table && [h("h3", "subtitle", title), table];

/** Pages count from 0. @param {number} page @param {number} last @param {(page: number) => unknown} turnTo @returns {Child} */
export function pager(page, last, turnTo) {
  const turn = (/** @type {string} */ label, /** @type {number} */ to) =>
    h("button", { type: "button", ariaDisabled: String(to === page), onclick: () => turnTo(to) }, label);
  const turns = [turn("Previous", Math.max(0, page - 1)), turn("Next", Math.min(last, page + 1))];
  return (last > 0 || page > 0) && [muted(`Page ${count(page + 1)} of ${count(last + 1)}`), turns];
}

/** A line breaks only between words, unless one is too long for any column. @param {string | undefined} className @param {Child} content */
function cell(className, content) {
  const element = h("td", className ?? "", content);
  const [walker, texts] = [document.createTreeWalker(element, NodeFilter.SHOW_TEXT), /** @type {Text[]} */ ([])];
  while (!className && walker.nextNode()) texts.push(/** @type {Text} */ (walker.currentNode));
  for (const node of texts.filter((one) => !one.parentElement?.closest(".clipped, .nowrap"))) {
    const parts = node.data.split(/(\s+)/).map((word) => (word.length > WORD_LENGTH_MAX ? h("span", "long", word) : /[-/?|]./.test(word) ? h("span", "word", word) : word));
    if (parts.some((part) => typeof part !== "string")) node.replaceWith(...parts);
  }
  return element;
}

const WORD_LENGTH_MAX = 64;
const collator = new Intl.Collator("en", { numeric: true });

export class Table {
  #sort = { column: -1, sign: 1 };
  #page = 0;
  #draw = () => {};
  #filter = input("filter", { type: "search" });
  #total = muted("");
  #grid = h("div", "scroll");
  #pager = h("div", "pager");

  /** @param {{filter?: string, none?: Child, pageSize?: number}} [options] `filter` is the label of the filter box */
  constructor({ filter, none = empty("None"), pageSize = 50 } = {}) {
    this.none = none;
    this.pageSize = pageSize;
    Object.assign(this.#filter, { placeholder: filter, ariaLabel: filter, oninput: () => this.#turnTo(0) });
    this.element = h("div", "", filter && h("div", "toolbar", this.#filter, this.#total), this.#grid, this.#pager);
  }

  /** @template T @param {T[]} rows @param {Column<NoInfer<T>>[]} columns */
  show(rows, columns) {
    this.#draw = () => {
      const found = this.#select(rows, columns);
      const last = Math.max(0, Math.ceil(found.length / this.pageSize) - 1);
      const page = Math.min(this.#page, last);
      const cells = (/** @type {T} */ row) => columns.map((c) => cell(c.className, (c.show ?? c.value)?.(row) ?? NONE));
      const lines = found.slice(page * this.pageSize, (page + 1) * this.pageSize).map((row) => h("tr", "", cells(row)));
      const head = h("thead", "", h("tr", "", columns.map((column, index) => this.#header(column, index))));
      fill(this.#grid, h("table", "", head, h("tbody", "", lines)), !found.length && empty("Nothing matches the filter"));
      fill(this.#total, `${count(found.length)} of ${count(rows.length)}`);
      fill(this.#pager, pager(page, last, (to) => this.#turnTo(to)));
    };
    this.#draw();
    return rows.length ? this.element : this.none;
  }

  /** @template T @param {T[]} rows @param {Column<T>[]} columns */
  #select(rows, columns) {
    const wanted = this.#filter.value.toLowerCase();
    const searched = columns.filter((column) => !column.className);
    const found = rows.filter((row) => !wanted || searched.some((c) => String(c.value?.(row) ?? "").toLowerCase().includes(wanted)));
    const value = columns[this.#sort.column]?.value;
    if (!value) return found;
    return found.sort((first, second) => {
      const [a, b] = [value(first) ?? -1, value(second) ?? -1];
      return this.#sort.sign * (typeof a === "string" || typeof b === "string" ? collator.compare(`${a}`, `${b}`) : Number(a > b) - Number(a < b));
    });
  }

  /** @template T @param {Column<T>} column @param {number} index */
  #header({ name, value, className = "" }, index) {
    const { column, sign } = this.#sort;
    const sort = () => {
      this.#sort = { column: index, sign: column === index ? -sign : className ? -1 : 1 };
      this.#turnTo(0);
    };
    const ariaSort = column === index ? (sign > 0 ? "ascending" : "descending") : null;
    return h("th", { className, ariaSort, scope: "col" }, value ? button(name, sort) : name);
  }

  /** @param {number} page */
  #turnTo(page) {
    this.#page = page;
    this.#draw();
  }
}
