import { format } from "./apus/json.js"
import { confirmButton, failureOf } from "./confirmation.js"
import { h } from "./dom.js"
import { client } from "./node.js"
import { whilePending } from "./notices.js"
import { check } from "./parts.js"
import { View } from "./view.js"
import { brief, count, duration, several, size } from "./words.js"

const rowsMost = 1_000
/** The table that the node adds to read-only queries. */
const actorTable = { name: "apus_actor", sql: "The actor's key, state and run status (read-only)" }

/** The actor's own database: its tables, and a field for SQL. Property: `actor` of the client. */
export class ActorDatabase extends View {
  /** @type {any} */
  actor
  /** @type {any} */
  #description
  #sql = ""
  #mayWrite = false
  /** @type {any} */
  #answer
  #error = ""
  #took = 0
  #isBusy = false

  begin() {
    this.#describe()
    this.tie(client.on("online", () => this.update()))
  }

  async #describe() {
    try { this.#description = await this.actor.database() } catch (error) { this.#error = error.message }
    this.update()
  }

  async #perform(sql = this.#sql) {
    if (!sql.trim() || this.#isBusy || this.#mayWrite && !client.online) return
    this.#sql = sql
    this.#isBusy = true
    this.update()
    const begun = performance.now()
    try {
      const send = () => this.actor.sql(sql, [], { write: this.#mayWrite })
      this.#answer = await (this.#mayWrite ? whilePending(`SQL on ${this.actor}`, send) : send())
      this.#error = ""
    } catch (error) {
      this.#answer = undefined
      this.#error = this.#mayWrite ? failureOf(error) : error.message
    }
    this.#took = performance.now() - begun
    this.#isBusy = false
    if (this.#mayWrite) this.#describe()
    // Each change is asked for by itself.
    this.#mayWrite = false
    this.update()
  }

  render() {
    const { bytes = 0, schema = [] } = this.#description ?? {}
    const tables = schema.filter(({ type }) => ["table", "view"].includes(type))
    const look = name => {
      this.#mayWrite = false
      this.#perform(`SELECT * FROM "${name.replaceAll('"', '""')}" LIMIT 100`)
    }
    const summary = schema.length === 0 ? "This actor has no tables of its own."
      : `${several(tables.length, "table")}, ${size(bytes)}`
    return h("div.cards.database",
      h("section.card", h("h2", "Database ", this.#description && h("small", summary)),
        h("ul.tables", [...tables, actorTable].map(({ name, sql }) =>
          h("li", h("button", { title: sql, onclick: () => look(name) }, name)))),
        this.#form(),
        this.#error && h("p.error", { role: "alert" }, this.#error)),
      this.#answer && h("section.card", h("h2", "Result"), this.#table()))
  }

  #form() {
    const onsubmit = event => {
      event.preventDefault()
      this.#perform()
    }
    const onkeydown = event => {
      if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) this.#perform()
    }
    const oninput = event => { this.#sql = event.target.value }
    const allow = mayWrite => {
      this.#mayWrite = mayWrite
      this.update()
    }
    return h("form", { key: "query", onsubmit },
      h("label", "SQL",
        h("textarea", { rows: 4, spellcheck: "false", value: this.#sql, oninput, onkeydown })),
      check(this.#mayWrite, allow,
        "Allow writes (the actor's code is not notified)"),
      h("p.buttons",
        this.#mayWrite ? confirmButton("Run and write", { class: "grave", disabled: this.#isBusy })
          : h("button.main", { type: "submit", disabled: this.#isBusy }, "Run query"),
        h("span.quiet", "Ctrl+Enter")))
  }

  #table() {
    const { columns, rows = [], changedRows } = this.#answer
    const time = duration(this.#took)
    if (!columns) return h("p", { role: "status" }, `${several(changedRows, "row")} changed, in ${time}.`)
    const kind = value => typeof value === "number" ? "number" : value === null ? "null" : ""
    return [
      h("p.quiet", { role: "status" }, `${several(rows.length, "row")} in ${time}`,
        rows.length > rowsMost && `, of which the first ${count(rowsMost)} are shown`),
      h("div.wide", { tabindex: 0 }, h("table",
        h("thead", h("tr", columns.map((name, index) =>
          h("th", { scope: "col", class: kind(rows[0]?.[index]) }, name)))),
        h("tbody", rows.slice(0, rowsMost).map(row => h("tr", row.map(value =>
          h("td", { class: kind(value), title: cell(value) }, brief(cell(value), 300)))))))),
    ]
  }
}

const cell = value => value === null ? "NULL" : typeof value === "string" ? value
  : typeof value === "object" ? `${value.base64}, as base64` : String(format(value))

customElements.define("actor-database", ActorDatabase)
