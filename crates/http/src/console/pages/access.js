// The rules of access, and a test of what they decide.

import { get } from "./api.js";
import { choice, element, field, fill, finder, form, heading, note, paged, status, submit, toned } from "./dom.js";

/** @param {import("./app.js").Visit} visit */
export async function access(visit) {
  const { name, mode } = visit.session;
  const { roles, superuser, actions } = await get("access");
  const own = [
    name ? `You are ${name}.` : "You are not logged in.",
    roles.length > 0 && ` Your roles: ${roles.join(", ")}.`,
  ];
  const draw = async () => {
    return paged(
      visit,
      "Rules",
      [["Rule", (rule) => rule, "code"]],
      await get("access", visit.parameters),
      "No rules.",
    );
  };
  return [
    element("h1", {}, "Access"),
    mode === "open"
      ? note("The access mode is open: every client may do everything.", "warn")
      : note(`The access mode is ${mode}.`),
    element("p", {}, own, superuser && " You are a superuser."),
    heading("Test a rule"),
    tester(actions),
    heading("Rules"),
    finder(visit, "Find a rule"),
    visit.refreshing(draw),
  ];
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
