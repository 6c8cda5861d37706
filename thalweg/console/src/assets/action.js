// The dialog for every change: it shows a preview and the equivalent command, and waits for confirmation.
// A change can be confirmed only after its dry run has succeeded.

import { get, post } from "./api.js";
import { button, command, dialog, failure, field, fill, h, input, notices, toast } from "./dom.js";

/**
 * @template {keyof Routes} R
 * @param {R} route
 * @param {object} action
 * @param {string} action.title
 * @param {string} action.verb the label of the confirming button
 * @param {Child} action.content
 * @param {(form: Record<string, string | undefined>, shown?: Routes[R]) => Values} action.parameters empty fields are undefined;
 *   `shown` is the dry run that the user confirms
 * @param {string} [action.topic] the change is refused if this topic is created again while the dialog is open
 * @param {boolean} [action.isDestructive]
 * @param {(values: Values) => boolean} [action.hasCommand] false if the command of the dry run would not do the same
 * @param {(data: Routes[R], notes: string[]) => Child} [action.preview] shows the dry run below its notes
 * @param {(data: Routes[R]) => void} [action.done]
 * @param {(values: Values, show: (progress: Child) => void, closed: AbortSignal) => Promise<void>} [action.run] takes the place of the
 *   request, for work that has several steps and changes nothing; the dialog stays open
 */
export function act(route, { title, verb, content, parameters, topic, isDestructive, hasCommand = () => true, preview, done, run }) {
  const [outcome, equivalent] = [h("div", "outcome"), h("div", "outcome")];
  const confirm = h("button", isDestructive ? "danger" : "primary", verb);
  const cancel = button("Close", () => element.close());
  const form = h("form", "", content, outcome, equivalent, h("div", "actions", cancel, confirm));
  cancel.autofocus = !form.querySelector("input:not([type=checkbox]), textarea");
  const element = dialog(title, form);
  /** @type {string | undefined} */
  let topicId;
  const read = (/** @type {Routes[R] | undefined} */ confirmed = undefined) => ({
    ...parameters(Object.fromEntries([...new FormData(form)].map(([name, value]) => [name, String(value) || undefined])), confirmed),
    topic_id: topicId,
  });
  const closed = new AbortController();
  element.addEventListener("close", () => closed.abort());
  let timer = 0;
  let newest = 0;
  let isSending = false;
  let isPreviewed = false;
  /** @type {Routes[R] | undefined} */
  let shown;

  const dryRun = async () => {
    const turn = newest;
    if (form.querySelector(":invalid:not([name=confirm], [type=password])")) {
      // The button then makes the browser say which field is wrong.
      confirm.disabled = false;
      return [outcome, equivalent].forEach((part) => fill(part));
    }
    try {
      if (topic !== undefined && !topicId) {
        const { data } = await get("topic/describe", { topic });
        topicId ??= data[0].id;
      }
      const values = read();
      const reply = await post(route, { ...values, password: undefined, dry_run: true });
      if (turn !== newest) return;
      [shown, isPreviewed] = [reply.data, true];
      fill(outcome, notices([...spaceWarnings(form), ...reply.notes.filter((note) => !note.endsWith(": --dry-run"))]), preview?.(reply.data, reply.notes));
      fill(equivalent, hasCommand(values) && command(reply.command));
      confirm.disabled = false;
    } catch (error) {
      if (turn !== newest) return;
      fill(outcome, failure(error));
      fill(equivalent);
    }
  };
  const cancelDryRun = () => {
    newest++;
    clearTimeout(timer);
  };
  form.oninput = ({ target }) => {
    if (target instanceof HTMLInputElement && (target.name === "confirm" || target.type === "password")) return;
    cancelDryRun();
    [isPreviewed, confirm.disabled] = [false, true];
    timer = setTimeout(dryRun, 200);
  };
  const change = async () => {
    const reply = await post(route, read(shown));
    element.close();
    abridged(reply.notes).forEach(toast);
    done?.(reply.data);
  };
  form.onsubmit = async (event) => {
    event.preventDefault();
    if (isSending || !isPreviewed) return;
    cancelDryRun();
    isSending = true;
    confirm.ariaDisabled = "true";
    try {
      await (run ? run(read(), (progress) => fill(outcome, progress), closed.signal) : change());
    } catch (error) {
      if (element.open) fill(outcome, failure(error));
      else if (!run) dialog(title, failure(error));
    }
    isSending = false;
    confirm.ariaDisabled = null;
    if (!run) dispatchEvent(new Event("changed"));
  };
  confirm.disabled = true;
  dryRun();
}

/** Keeps the last note, which says how to undo the change. @param {string[]} notes */
const abridged = (notes) => (notes.length > 6 ? [...notes.slice(0, 4), `${notes.length - 5} more notes are not shown`, ...notes.slice(-1)] : notes);

/** For the names that may contain spaces, where one at an end is invisible and makes another name. @param {HTMLFormElement} form */
function spaceWarnings(form) {
  const names = [...new FormData(form)].filter(([name]) => NAME_FIELDS.has(name)).map(([, value]) => String(value));
  return names.filter((name) => name !== name.trim()).map((name) => `“${name}” ${name === name.trimEnd() ? "begins" : "ends"} with a space, so it is not “${name.trim()}”.`);
}

const NAME_FIELDS = new Set(["user", "principal", "client_id", "topic", "group", "transactional_id", "name", "subject", "key"]);

/** @param {string | undefined} text */
export const lines = (text) => text?.split("\n").filter((line) => line.trim());

/** The field that guards a deletion of records. @param {string} topic */
export function typedName(topic) {
  const name = input("confirm", { required: true, autocapitalize: "none" });
  name.oninput = () => name.setCustomValidity(name.value === topic ? "" : `Type ${topic}`);
  return field("Type the topic's name to confirm", name);
}
