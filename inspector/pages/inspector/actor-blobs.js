import { copyButton } from "./clipboard.js"
import { h } from "./dom.js"
import { glyph } from "./icons.js"
import { client } from "./node.js"
import { requestPath } from "./route.js"
import { may } from "./session.js"
import { View } from "./view.js"
import { size } from "./words.js"

/** The blobs of an actor, one page at a time. Property: `actor`, its description. */
export class ActorBlobs extends View {
  /** @type {any} */
  actor
  /** The ID after which each visited page starts, except for the first page. @type {string[]} */
  #cursors = []

  render() {
    const after = this.#cursors.at(-1)
    const query = after ? `?after=${after}` : ""
    const { value, error } = this.polls.get(`${requestPath(this.actor)}/blobs${query}`)
    /** @type {any[]} */
    const blobs = value?.blobs ?? []
    /** @param {string} text @param {string[]} cursors */
    const pageButton = (text, cursors) => h("button", { onclick: () => {
      this.#cursors = cursors
      this.update()
    } }, text)
    const columns = ["Name", "Type", "Size", "ID", ...may("call") ? ["Actions"] : []]
    return h("div.cards", h("section.card.flush", h("h2", "Blobs"),
      error && h("p.error", { role: "alert" }, `Cannot list blobs: ${error.message}`),
      !value && !error && h("p.notice", "Loading…"),
      value && blobs.length === 0
        && h("p.empty", after ? "There are no more blobs." : "This actor has no blobs."),
      blobs.length > 0 && h("table.list.blobs",
        h("thead", h("tr", columns.map(text => h("th", { scope: "col" }, text)))),
        h("tbody", blobs.map(blob => this.#row(blob)))),
      (after || value?.more) && h("p.buttons.paging",
        after && pageButton("Previous page", this.#cursors.slice(0, -1)),
        value?.more && pageButton("Next page", [...this.#cursors, blobs[blobs.length - 1].id]))))
  }

  /** @param {any} blob */
  #row(blob) {
    const name = blob.name ?? "Unnamed"
    const { blobs } = client.actor(this.actor.kind, this.actor.key)
    const download = async () => open(await blobs.url(blob, { download: true }), "_blank", "noopener")
    return h("tr", { key: blob.id },
      h("td.address", name), h("td.content-type", blob.contentType), h("td.size", size(Number(blob.size))),
      h("td.blob-id", h("code", blob.id), copyButton(`Copy the ID of ${name}`, () => blob.id)),
      may("call") && h("td.actions",
        h("button", { "aria-label": `Download ${name}`, onclick: download }, glyph("download"), " Download")))
  }
}

customElements.define("actor-blobs", ActorBlobs)
