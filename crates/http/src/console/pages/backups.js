// The backups in the object store.

import { get, post } from "./api.js";
import { ask, askForName, button, field, fill, element, note, paged, row } from "./dom.js";
import { count, shortTime, size } from "./text.js";

/** Each listing asks the store, so the page does not refresh by itself. @param {import("./app.js").Visit} visit */
export async function backups(visit) {
  const content = element("div");
  const create = () => {
    const text = note("All streams are uploaded. That can take long: keep this page open until it has ended.");
    const action = (/** @type {{name: string}} */ { name }) => post("backup", { name }).then(draw);
    ask("Create a backup", "Create", action, field("Name", "name", { required: true }), text);
  };
  /** @param {{name: string, messages: string}} backup */
  const remover = ({ name, messages }) => {
    const loss = note(`Its ${count(messages)} messages can no longer be restored from it.`, "warn");
    const open = () => askForName("Delete", "backup", name, () => post("delete-backup", { name }).then(draw), loss);
    return button("Delete", open, { "aria-label": `Delete ${name}` });
  };
  /** @type {import("./dom.js").Column[]} */
  const columns = [
    ["Backup", (it) => it.name],
    ["Complete up to (UTC)", (it) => shortTime(it.time), "code"],
    ["Streams", (it) => count(it.streams), "number"],
    ["Messages", (it) => count(it.messages), "number"],
    ["Size", (it) => size(it.bytes), "number"],
    [
      "Remark",
      (it) => [it.remark, it.keys.length > 0 && `needs the keys ${it.keys.join(", ")}`].filter(Boolean).join("; "),
      "prose",
    ],
    ["Action", remover],
  ];
  async function draw() {
    const list = paged(visit, "Backups", columns, await get("backups", visit.parameters), "No backups.");
    fill(
      content,
      row(button("Create a backup", create)),
      list,
      note('"liftbridge-admin restore" brings streams back.'),
    );
  }
  await draw().catch((/** @type {Error} */ error) => fill(content, note(error.message, "warn")));
  return content;
}
