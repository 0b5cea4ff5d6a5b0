import { openCommand } from "./command-dialog.js"
import { openDialog } from "./dialog.js"
import { h } from "./dom.js"
import { client, load } from "./node.js"
import { link, toActor } from "./route.js"
import { may, permittedKinds } from "./session.js"
import { View } from "./view.js"

/** The kinds that the node serves, with a link to their actors and a button that creates one. */
export class KindList extends View {
  /** @type {string[]} */
  #kinds = []

  begin() {
    this.tie(load("status", status => {
      this.#kinds = status?.kinds ?? []
      this.update()
    }))
  }

  render() {
    const kinds = permittedKinds(this.#kinds)
    return kinds.length > 0 && h("section.card", h("h2", "Kinds"), h("p.kind-links",
      kinds.map(kind => h("a", { href: link({ query: { kind } }) }, kind)),
      may("call") && h("button", { onclick: () => chooseAddress(kinds) }, "Create an actor…")))
  }
}

/**
 * Asks for a kind and a key, and then opens that actor's page with the form for its input.
 * @param {string[]} kinds
 */
function chooseAddress(kinds) {
  let kind = kinds[0]
  let path = ""
  const dialog = openDialog(close => [
    h("h2", "Create an actor"),
    h("label", "Kind", h("select", { name: "kind", onchange: event => { kind = event.target.value } },
      kinds.map(name => h("option", { value: name }, name)))),
    h("label", "Key, with / between its parts",
      h("input", { name: "key", required: true, pattern: ".*\\S.*", autocomplete: "off",
        oninput: event => { path = event.target.value } })),
    h("p.buttons", h("button", { type: "button", onclick: close }, "Close"), h("button.main", "Continue")),
  ], {
    submit: () => {
      const key = path.trim().split("/")
      dialog.close()
      location.hash = toActor({ kind, key })
      openCommand(client.actor(kind, key), "create", {}, { bodies: {}, steps: [] })
    },
  })
}

customElements.define("kind-list", KindList)
