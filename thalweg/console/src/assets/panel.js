// Data that refreshes itself, and the cards that show it.

import { ApiError, get } from "./api.js";
import { command, empty, failure, fill, h, notices } from "./dom.js";

let page = new AbortController();

/** Stops the requests of the current page. */
export function leavePage() {
  page.abort();
  page = new AbortController();
}

export const pageSignal = () => page.signal;

/** Polls one route while the page is visible. @template {keyof Routes} R */
export class Feed {
  /** @type {Reply<Routes[R]> | undefined} */
  reply;
  /** @type {unknown} */
  error;
  /** @type {(() => void)[]} */
  listeners = [];

  /** @param {R} route @param {Record<string, string>} [query] */
  constructor(route, query, intervalMs = 5_000) {
    const signal = pageSignal();
    let timer = 0;
    let newest = 0;
    let started = 0;
    const poll = () => {
      if (signal.aborted) return;
      // An update would clear the selection, or remove the button that a dialog returns the focus to.
      const isSelecting = !getSelection()?.isCollapsed && performance.now() - started < 30_000;
      const isHeld = document.hidden || isSelecting || document.querySelector("dialog");
      if (isHeld) timer = setTimeout(poll, 500);
      else load();
    };
    const load = async () => {
      clearTimeout(timer);
      const turn = ++newest;
      started = performance.now();
      const result = await get(route, query, signal).then(
        (reply) => ({ reply, error: undefined }),
        (error) => ({ reply: undefined, error }),
      );
      if (signal.aborted || turn !== newest) return;
      Object.assign(this, result);
      // Each denial is a line in the audit log.
      const isDenied = this.error instanceof ApiError && this.error.status === 403;
      if (!isDenied) timer = setTimeout(poll, Math.max(intervalMs, performance.now() - started));
      for (const listener of this.listeners) listener();
    };
    addEventListener("changed", load, { signal });
    load();
  }
}

/** @param {string} title @param {Child[]} content */
export const card = (title, ...content) => h("section", "card", title && h("h2", "", title), content);

/** While the feed's subject does not exist, this takes the place of the page's content and actions. @param {Feed<keyof Routes>} feed @param {string} title @param {Child} [hint] */
export function missing(feed, title, hint) {
  const element = h("section", { className: "card missing", hidden: true }, empty(title, hint));
  feed.listeners.push(() => {
    const hasAppeared = !element.hidden && Boolean(feed.reply);
    element.hidden = !(feed.error instanceof ApiError && feed.error.status === 404);
    if (hasAppeared) dispatchEvent(new Event("changed"));
  });
  return element;
}

/**
 * @template {keyof Routes} R
 * @param {string} title @param {Feed<R>} feed @param {(data: Routes[R]) => Child} render
 * @param {{extra?: Feed<keyof Routes>, isSecondary?: boolean}} [options] `extra` has optional data that `render` reads;
 *   a secondary panel leaves out the notes and the command
 */
export function panel(title, feed, render, { extra, isSecondary } = {}) {
  const [notes, body, footer] = [h("div", ""), h("div", "body", h("div", "empty", "Loading…")), h("div", "")];
  const element = card(title, notes, body, footer);
  element.ariaBusy = "true";
  const update = () => {
    const { reply, error } = feed;
    if (!reply && !error) return;
    element.ariaBusy = String(Boolean(extra && !extra.reply && !extra.error));
    fill(notes, !isSecondary && notices([...(reply?.notes ?? []), ...(extra?.reply?.notes ?? [])]));
    fill(body, reply ? render(reply.data) : failure(error));
    fill(footer, !isSecondary && reply && command(reply.command));
  };
  feed.listeners.push(update);
  extra?.listeners.push(update);
  return element;
}
