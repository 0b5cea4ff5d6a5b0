// Small parts that several pages have.

import { h } from "./dom.js"
import { link, typedAddress } from "./route.js"
import { groupOf, iconOf, wordOf } from "./statuses.js"

/** How a run or an operation stands, as a letter. @param {string | undefined} status */
export const icon = status =>
  h("span.icon", { class: groupOf(status), title: wordOf(status), role: "img", "aria-label": wordOf(status) },
    iconOf(status))

/** A status with its icon and color. @param {string | undefined} status */
export const badge = status =>
  h("span.badge", { class: groupOf(status) }, `${iconOf(status)} ${wordOf(status)}`)

/** Names with what is to be said of them; those without anything are left out. @param {any[][]} facts */
export const factList = facts =>
  h("dl", facts.filter(([, text]) => text).map(([name, text]) => [h("dt", name), h("dd", text)]))

/**
 * A box to tick.
 * @param {boolean} checked
 * @param {(checked: boolean) => void} change
 * @param {string} label
 */
export const check = (checked, change, label) => h("label.check",
  h("input", { type: "checkbox", checked, onchange: event => change(event.target.checked) }), label)

/** A link to an actor. @param {string} address as histories tell it: `kind/key` */
export function actorLink(address) {
  const place = typedAddress(address)
  return place ? h("a", { href: link(place) }, address) : address
}
