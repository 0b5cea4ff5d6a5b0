// Translates the home page's URL into the filter of the node's search.

import { groups } from "./statuses.js"

/** @typedef {Record<string, string>} Query the parameters after `#/?` */

/** The filters that have no field of their own, with their labels. */
const labels = {
  status: "status", step: "step", errorType: "error type", error: "error", parent: "parent",
  key: "key", prefix: "key prefix", createdAfter: "created after", createdBefore: "created before",
}
const passedOn = ["q", "kind", "older", "newer", "attention", ...Object.keys(labels)]
const comparisons = { gt: ">", gte: "≥", lt: "<", lte: "≤", prefix: "starts with" }

/**
 * @param {Query} query `group` names several statuses, and `none` lists the filters that must be empty
 * @returns {URLSearchParams}
 */
export function filterOf(query) {
  const filter = new URLSearchParams()
  for (const [name, value] of Object.entries(query)) {
    if (value.trim() && (passedOn.includes(name) || name.startsWith("attr."))) {
      filter.set(name, name === "q" ? value.trim() : value)
    }
  }
  const statuses = filter.get("status")?.split(",") ?? groups[query.group]?.statuses ?? []
  filter.delete("status")
  for (const status of statuses) filter.append("status", status)
  if (query.failing) filter.set("failing", query.failing)
  for (const name of query.none?.split(",") ?? []) {
    if (Object.hasOwn(labels, name) || name.startsWith("attr.")) filter.append("missing", name)
  }
  filter.sort()
  return filter
}

/**
 * The query that selects the actors of a problem.
 * @param {string} filter the parameters of the node's search
 * @returns {Query}
 */
export function queryOfFilter(filter) {
  const parameters = new URLSearchParams(filter)
  return Object.fromEntries([...parameters.keys()].map(name =>
    [name === "missing" ? "none" : name, parameters.getAll(name).join(",")]))
}

/**
 * The filters without a field, to be shown as removable labels.
 * @param {Query} query
 * @returns {string[][]}
 */
export function chipsOf(query) {
  return Object.entries(query).flatMap(([name, value]) => {
    if (name === "failing") {
      const negative = query.group === "failed" ? "closed" : "has no error"
      return [[name, value.toLowerCase() === "false" ? negative : "has an error"]]
    }
    if (name === "none") return [[name,
      value.split(",").map(part => `no ${labels[part] ?? part}`).join(", ")]]
    if (Object.hasOwn(labels, name)) return [[name, `${labels[name]}: ${value}`]]
    const [, attribute, comparison] = name.match(/^attr\.(.*?)(?:\.(gte?|lte?|prefix))?$/s) ?? []
    return attribute ? [[name, `${attribute} ${comparisons[comparison] ?? "="} ${value}`]] : []
  })
}

/**
 * Reads a condition such as `customer = c-17`, `total>=100` or `error: timeout`.
 * @param {string} text
 * @param {string[]} attributes the names that the node has indexed
 * @returns {Query | undefined} undefined for any other text, which is searched as it is
 */
export function typedCondition(text, attributes) {
  const [, typed = "", operator, quoted] = text.trim().match(/^([\w-]+)\s*([<>=^]=|[=:<>])\s*(.+)$/s) ?? []
  if (/^[\w-]+\s*(?:[<>]=?[<>!~^]|[<>]=(?:=|$)|==(?:=|$))/.test(text.trim())) return undefined
  const value = quoted?.replace(/^["“](.*)["”]$|^['‘](.*)['’]$/s, "$1$2")
  const find = names => names.find(name => name.toLowerCase() === typed.toLowerCase())
  const suffix = { ">": ".gt", ">=": ".gte", "<": ".lt", "<=": ".lte", "^=": ".prefix" }[operator] ?? ""
  if (find(attributes)) return { [`attr.${find(attributes)}${suffix}`]: value }
  const name = !suffix && find([...Object.keys(labels), "attention"])
  return name ? { [name]: value } : undefined
}
