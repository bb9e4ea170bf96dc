// Who is logged in, and what that user may do. The peer enforces the grants; the console only hides what would fail.

import { Poll } from "./poll.js";

const ROLES = ["read", "write", "admin"];

/** @type {Poll<Session>} */
export const session = new Poll(new AbortController().signal, "/session", () => 5000);

/**
 * Whether the user has a role on a pipeline or map, or without one on the whole grid.
 * @param {"read" | "write" | "admin"} role
 * @param {"map" | "pipeline"} [kind]
 * @param {string} name
 */
export function may(role, kind, name = "") {
  return (session.value?.grants ?? []).some((grant) => {
    const [held, scope, ...rest] = grant.split(":");
    const pattern = rest.join(":");
    const matches = pattern.endsWith("*") ? name.startsWith(pattern.slice(0, -1)) : name === pattern;
    return ROLES.indexOf(held) >= ROLES.indexOf(role) && (scope === undefined || (scope === kind && matches));
  });
}
