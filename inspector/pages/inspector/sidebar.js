import { h } from "./dom.js"
import { filterOf } from "./filter.js"
import { glyph } from "./icons.js"
import { link } from "./route.js"
import { permittedKinds, userBadge } from "./session.js"
import { timeZone } from "./words.js"

const zoneStore = "apus inspector UTC"
const localZone = Intl.DateTimeFormat().resolvedOptions().timeZone
timeZone.isUTC = localStorage.getItem(zoneStore) === "true"

/** @param {any} event */
function chooseZone(event) {
  timeZone.isUTC = event.target.value === "UTC"
  localStorage.setItem(zoneStore, String(timeZone.isUTC))
  dispatchEvent(new Event("time-zone-changed"))
}

/**
 * The navigation of all pages.
 * @param {import("./route.js").Place} place
 * @param {string[]} allKinds
 * @param {{ search: () => void, help: () => void }} actions
 */
export function sidebar({ page, kind, query }, allKinds, { search, help }) {
  const kinds = permittedKinds(allKinds)
  const currentKind = { actor: kind, home: query.kind }[page]
  const isSearching = page === "home" && String(filterOf(query)) !== ""
  /** @param {"home" | "schedules" | "cluster"} name @param {string} title */
  const pageLink = (name, title) => h("a",
    { href: link({ page: name }), "aria-current": page === name && !isSearching && "page" },
    glyph(name === "home" ? "overview" : name), title)
  const zones = [...new Set([localZone, "UTC"])]
  return h("nav.sidebar", { key: "sidebar", "aria-label": "Pages" },
    h("a.logo", { href: "#/" }, "Apus"),
    h("div.pages", pageLink("home", "Overview"), pageLink("schedules", "Schedules"),
      pageLink("cluster", "Cluster"),
      h("button", { onclick: search, "aria-current": isSearching && !currentKind && "page" },
        glyph("search"), "Search")),
    kinds.length > 0 && h("div.kind-links", h("h2", "Kinds"), kinds.map(name => h("a", {
      key: name, href: link({ query: { kind: name } }), "aria-current": name === currentKind && "true",
    }, name))),
    h("div.settings", { key: "settings" },
      h("label", h("span", "Time zone"),
        h("select", { value: timeZone.isUTC ? "UTC" : localZone, onchange: chooseZone },
          zones.map(zone => h("option", { value: zone }, zone)))),
      userBadge(),
      h("button.help", { onclick: help }, "Keyboard shortcuts")))
}
