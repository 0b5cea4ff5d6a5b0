// Small parts that several pages have.

import { h } from "./dom.js"
import { severityColors } from "./problems.js"
import { colorOf, symbolOf } from "./rollback-states.js"
import { link, typedAddress } from "./route.js"
import { groupOf, iconOf, wordOf } from "./statuses.js"
import { brief } from "./words.js"

/** A status as a symbol. @param {string | undefined} status @param {string} [rollbackState] */
export const icon = (status, rollbackState) => h("span.icon",
  { class: colorOf(status, rollbackState), title: wordOf(status), role: "img", "aria-label": wordOf(status) },
  symbolOf(status, rollbackState))

/** A status with its icon and color. @param {string | undefined} status */
export const badge = status =>
  h("span.badge", { class: groupOf(status) }, `${iconOf(status)} ${wordOf(status)}`)

/** A problem's title in the color of its severity. @param {{ title: string, severity: string }} problem */
export const problemBadge = ({ title, severity }) =>
  h("span.badge.problem", { class: severityColors[severity] }, `! ${title.toLowerCase()}`)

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

/**
 * An actor's indexed attributes. Each value links to the actors that share it.
 * @param {Record<string, any>} attributes
 * @param {number} most values to show
 */
export const attributeLinks = (attributes = {}, most = Infinity) => Object.entries(attributes)
  .flatMap(([name, values]) =>
    [values].flat().flatMap(value => value === null ? [] : [[name, String(value)]]))
  .slice(0, most)
  .map(([name, value]) => h("span.attribute", h("small", name), " ",
    h("a", { href: link({ query: { [`attr.${name}`]: value } }) }, brief(value, 40))))

/** A link to an actor. @param {string} address as histories tell it: `kind/key` */
export function actorLink(address) {
  const place = typedAddress(address)
  return place ? h("a", { href: link(place) }, address) : address
}
