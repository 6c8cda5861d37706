// What the user may do. A right that is not known counts as given, and the brokers decide.

import { get } from "./api.js";

/** The rights on the cluster; undefined while they are not known. @type {{rights?: Rights}} */
export const cluster = {};

/** @param {Right} right */
export const may = (right) => cluster.rights?.[right] !== false;

/** Waits only briefly, because the pages must also show a cluster that does not respond. @param {Promise<unknown>} request */
export const briefly = (request) => Promise.race([request, new Promise((resolve) => setTimeout(resolve, 2_000))]);

/** The rights on one topic or group. */
export class Permit {
  /** @type {Rights} */
  rights = {};
  isReady = false;

  /** @param {Record<string, string>} resource */
  constructor(resource) {
    this.loaded = get("cluster/rights", resource).then(({ data }) => (this.rights = data), () => {});
    this.ready = briefly(this.loaded).then(() => (this.isReady = true));
  }

  /** Shows the control only to a user with the right. @param {Right | undefined} right @param {HTMLElement} control */
  only(right, control) {
    if (!right) return control;
    const update = () => {
      control.ariaBusy = this.isReady ? null : "true";
      control.classList.toggle("forbidden", !this.isReady || this.rights[right] === false);
    };
    update();
    this.ready.then(update);
    this.loaded.then(update);
    return control;
  }
}
