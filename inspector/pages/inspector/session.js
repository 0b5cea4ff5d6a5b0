// The signed-in user, and the scopes of the user's token.

import { h } from "./dom.js"
import { load, signOut } from "./node.js"

/** @type {{ authentication?: boolean, name?: string, subject?: string, may?: string[], kinds?: string[] }} */
let user = {}

/** Settles when the node has identified the user, or has declined to. */
export const identified = new Promise(resolve => load("whoami", resolve))
  .then(response => { user = response ?? {} })

/** @returns {string | undefined} undefined if the node requires no tokens */
export const userName = () => user.subject ?? user.name

/**
 * False only if the node would reject the request.
 * @param {"read" | "call" | "cancel" | "operate"} scope
 */
export const may = scope =>
  !user.authentication || [scope, "operate"].some(name => user.may?.includes(name))

/** The user's name and the button that signs out. */
export function userBadge() {
  if (!user.authentication) return undefined
  const kinds = user.kinds?.length ? `; kinds: ${user.kinds.join(", ")}` : ""
  return h("span.user-badge",
    h("span", { title: `Scopes: ${user.may?.join(", ")}${kinds}` },
      "Signed in as ", h("b", userName() ?? "an unnamed token"),
      !may("call") && !may("cancel") && " (read-only)"),
    h("button.quiet", { onclick: signOut }, "Sign out"))
}

/** @param {string[]} kinds @returns {string[]} those that the token is not excluded from */
export const permittedKinds = kinds => kinds.filter(kind => !user.kinds?.length || user.kinds.includes(kind))
