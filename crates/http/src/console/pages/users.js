// Users, roles and quotas, and what their lists share with that of the rules.

import { get, post } from "./api.js";
import { ask, button, dialog, element, field, finder, note, paged } from "./dom.js";

/** @typedef {import("./app.js").Visit} Visit */
/** @typedef {import("./dom.js").Column} Column */
/** @typedef {Record<string, string>} Values */
/** @typedef {{name: string, holder: Values, limits: Values}} Quota */

/** @type {Values} */
const LIMITS = {
  produce: "Published bytes/s",
  fetch: "Delivered bytes/s",
  requests: "Requests/s",
  changes: "Changes/s",
  connections: "Connections",
  subscriptions: "Subscriptions",
};

/** @param {Visit} visit @param {object} wish */
export async function change(visit, wish) {
  const { behind } = await post("access", wish);
  await visit.refresh();
  if (behind.length > 0)
    dialog("Changed", note(`These servers have not confirmed it yet: ${behind.join(", ")}.`, "warn"));
}

/** @param {Visit} visit @param {string} name @param {string} loss @param {object} wish */
export function remover(visit, name, loss, wish) {
  const open = () => ask(`Remove: ${name}`, "Remove", () => change(visit, wish), note(loss, "warn"));
  return button("Remove", open, { "aria-label": `Remove ${name}` });
}

/**
 * A list with a search. A user with the right also gets the buttons.
 * @param {Visit} visit
 * @param {{call: string, label: string, right: string, adder: unknown, actions: Column[1]}} list
 * @param {Column[]} columns
 */
export function changeable(visit, { call, label, right, adder, actions }, columns) {
  const may = visit.session.may.includes(right);
  /** @type {Column[]} */
  const all = may ? [...columns, ["Actions", actions]] : columns;
  const draw = async () => paged(visit, label, all, await get(call, visit.parameters), `No ${label.toLowerCase()}.`);
  return [finder(visit, "Find", may && adder), visit.refreshing(draw)];
}

/** @param {Visit} visit */
export function users(visit) {
  const password = () =>
    field("Password", "password", { type: "password", autocomplete: "new-password", required: true });
  /** @param {object} known */
  const put = (known) => (/** @type {Values} */ values) => change(visit, { change: "put_user", ...known, ...values });
  const add = () => {
    const name = field("Name", "name", { required: true });
    ask("Add a user", "Add", put({ is_new: true }), name, password(), note("It has no rights until a rule names it."));
  };
  /** @param {{name: string}} user */
  const actions = ({ name }) => {
    const loss = note("Its tokens and its clients with the old password stop working.", "warn");
    const renew = () => ask(`New password: ${name}`, "Change", put({ name, is_new: false }), password(), loss);
    return [
      button("New password", renew, { "aria-label": `New password for ${name}` }),
      remover(visit, name, "Its logins end at once. Its rules and roles stay.", { change: "remove_user", name }),
    ];
  };
  const list = { call: "users", label: "Users", right: "ManageUsers", adder: button("Add a user", add), actions };
  return [
    changeable(visit, list, [["User", (it) => it.name]]),
    note("Users of a file, LDAP, SQL or an issuer are not listed."),
  ];
}

/** @param {Visit} visit */
export function roles(visit) {
  /** @param {string} title @param {string} verb @param {string} kind @param {string} role @param {unknown} [warning] */
  const open = (title, verb, kind, role, warning) => () =>
    ask(
      title,
      verb,
      (/** @type {Values} */ values) => change(visit, { change: kind, ...values }),
      field("Role", "role", { value: role, required: true }),
      field("Member", "member", { placeholder: "a user, or group:NAME", required: true }),
      warning,
    );
  /** @param {{name: string}} role */
  const actions = ({ name }) => {
    const remove = open(
      "Remove a member",
      "Remove",
      "remove_member",
      name,
      note("It loses the rights of the role at once.", "warn"),
    );
    return button("Remove a member", remove, { "aria-label": `Remove a member of ${name}` });
  };
  const adder = button("Add a member", open("Add a member to a role", "Add", "add_member", ""));
  return changeable(visit, { call: "roles", label: "Roles", right: "ManageAccess", adder, actions }, [
    ["Role", (it) => it.name],
    ["Members", (it) => it.members.join(", ") + (it.member_count > it.members.length ? ", …" : ""), "prose"],
  ]);
}

/** @param {Visit} visit */
export function quotas(visit) {
  /** @param {Quota} [known] */
  const edit = (known) => {
    /** @param {Values} values */
    const action = ({ user, client, address, ...given }) => {
      // The form of a new quota does not show the limits that its holder may have, so it must not remove them.
      const limits = Object.fromEntries(Object.entries(given).filter(([, value]) => known || value));
      return change(visit, { change: "put_quota", holder: known?.holder ?? { user, client, address }, limits });
    };
    const holder = [field("User", "user"), field("Client id", "client"), field("Address or network", "address")];
    const limits = Object.entries(LIMITS).map(([name, label]) => field(label, name, { value: known?.limits[name] }));
    const hint = known
      ? "An empty field lifts its limit."
      : "Without a user, an id and an address, it is the default for each user.";
    const fields = element("div", { class: "fields" }, !known && holder, limits);
    ask(
      known ? `Quota: ${known.name}` : "Add a quota",
      "Save",
      action,
      fields,
      note(`${hint} Each server applies the limits by itself.`),
    );
  };
  /** @param {Quota} quota */
  const actions = (quota) => {
    const limits = Object.fromEntries(Object.keys(LIMITS).map((name) => [name, ""]));
    return [
      button("Change", () => edit(quota), { "aria-label": `Change ${quota.name}` }),
      remover(visit, quota.name, "All its limits are lifted.", { change: "put_quota", holder: quota.holder, limits }),
    ];
  };
  /** @type {Column[]} */
  const columns = Object.entries(LIMITS).map(([name, label]) => [label, (it) => it.limits[name] ?? "–", "number"]);
  const list = {
    call: "quotas",
    label: "Quotas",
    right: "ManageQuotas",
    adder: button("Add a quota", () => edit()),
    actions,
  };
  return changeable(visit, list, [["For", (it) => it.name], ...columns]);
}
