// The page of access: its tabs, the rules, and a test of what they decide.

import { get } from "./api.js";
import { ask, button, choice, element, field, fill, form, heading, note, status, submit, tabs, toned } from "./dom.js";
import { change, changeable, quotas, remover, roles, users } from "./users.js";

/** @param {import("./app.js").Visit} visit */
export async function access(visit) {
  const { name, mode, may } = visit.session;
  const { roles: ownRoles, superuser, actions } = await get("access");
  const own = [
    name ? `You are ${name}.` : "You are not logged in.",
    ownRoles.length > 0 && ` Your roles: ${ownRoles.join(", ")}.`,
  ];
  const { chosen, bar } = tabs(visit, may.includes("ViewAccess") ? ["Rules", "Users", "Roles", "Quotas"] : ["Rules"]);
  const parts = { rules: () => [rules(visit), heading("Test a rule"), tester(actions)], users, roles, quotas };
  return [
    element("h1", {}, "Access"),
    mode === "open"
      ? note("The access mode is open: every client may do everything.", "warn")
      : note(`The access mode is ${mode}.`),
    element("p", {}, own, superuser && " You are a superuser."),
    bar,
    parts[chosen](visit),
  ];
}

/** @param {import("./app.js").Visit} visit */
function rules(visit) {
  const add = () =>
    ask(
      "Add a rule",
      "Add",
      ({ effect, ...rule }) => change(visit, { change: "add_rule", denies: effect === "deny", ...rule }),
      choice("Effect", "effect", Object.entries({ allow: "allow", deny: "deny, whatever other rules allow" })),
      field("For", "target", { placeholder: "a user, role:NAME, everybody or anonymous", required: true }),
      field("Actions", "actions", { placeholder: "read, write, all, or such as DeleteStream", required: true }),
      field("On", "resource", { placeholder: "stream:orders-*, group:NAME, subject:NAME or cluster", required: true }),
    );
  const remove = (rule) => {
    const loss = rule.startsWith("deny") ? "Other rules may then allow this." : "Its clients lose this right at once.";
    return remover(visit, rule, loss, { change: "remove_rule", rule });
  };
  const list = {
    call: "access",
    label: "Rules",
    right: "ManageAccess",
    adder: button("Add a rule", add),
    actions: remove,
  };
  return changeable(visit, list, [["Rule", (rule) => rule, "code"]]);
}

function tester(actions) {
  const outcome = status();
  const test = async (values) => {
    fill(outcome);
    const { allowed, reasons } = await get("decision", values);
    fill(
      outcome,
      allowed ? toned("Allowed", "good") : toned("Denied", "bad"),
      reasons.length > 0 && `: ${reasons.join("; ")}`,
      ".",
    );
  };
  return form(
    "row",
    test,
    field("User", "user", { placeholder: "you" }),
    choice(
      "Action",
      "action",
      actions.map((action) => [action, action]),
      "Publish",
    ),
    field("Resource", "resource", { placeholder: "stream:orders", required: true }),
    submit("Test"),
    outcome,
  );
}
