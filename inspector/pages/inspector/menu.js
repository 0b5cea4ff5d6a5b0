import { h } from "./dom.js"

/**
 * A button with more to choose from.
 * @param {string} label
 * @param {{ name: string, title: string }[]} items
 * @param {(name: string) => void} choose
 */
export const menu = (label, items, choose) => items.length > 0 && h("details.menu",
  h("summary", label),
  h("div", items.map(({ name, title }) => h("button", { key: name, onclick: () => {
    closeMenus()
    choose(name)
  } }, title))))

/** Closes those that are open, besides the one around an element. @param {Element} [around] */
export function closeMenus(around) {
  const open = [...document.querySelectorAll("details.menu[open]")]
    .filter(menu => !around || !menu.contains(around))
  for (const menu of open) menu.removeAttribute("open")
  return open.length > 0
}

document.addEventListener("pointerdown", event => closeMenus(/** @type {Element} */ (event.target)))
document.addEventListener("focusin", event => closeMenus(/** @type {Element} */ (event.target)))
