import assert from "node:assert/strict"
import { test } from "node:test"

const pages = "../../../../inspector/pages/inspector"
const { begin, turn, typesOf, valueOf } = await import(`${pages}/schema-form.js`)

const optional = schema => ({ anyOf: [schema, { type: "null" }] })
const object = (properties, required = Object.keys(properties)) => ({ type: "object", properties, required })
const [string, integer, number, boolean] = ["string", "integer", "number", "boolean"].map(type => ({ type }))
const order = object({
  amount: integer, id: string, isPaid: boolean, note: optional(string), rush: optional(boolean),
  size: { enum: ["S", "M"] }, weight: optional(number),
}, ["id", "amount", "size", "isPaid"])

/** What comes of a form with these texts in its fields. */
const typing = (schema, ...typed) => valueOf({ ...begin(schema), typed })

test("a node's document says what a kind takes", () => {
  const taking = schema => ({ requestBody: { content: { "application/json": { schema } } } })
  const types = typesOf({ paths: {
    "/v2/kinds/a/{key}": { put: taking(integer) },
    "/v2/kinds/a/{key}/actions/tell%20all": { post: {} },
    "/v2/kinds/a/{key}/actions/add%2Fmore": { post: taking(number) },
    "/v2/kinds/a/{key}/queues/jobs": { post: taking(object({ body: string, delayMs: integer }, ["body"])) },
    "/v2/kinds/a/{key}/events/done": { get: {} },
    "/v2/kinds/ab/{key}": { put: {} },
  } }, "a")
  assert.deepEqual(types, {
    input: integer, actions: new Map([["tell all", null], ["add/more", number]]),
    queues: new Map([["jobs", string]]),
  })
  assert.equal(typesOf({ paths: {} }, "a"), undefined)
  assert.equal(typesOf(undefined, "a"), undefined)
})

test("references to components are resolved at any depth", () => {
  const reference = name => ({ $ref: `#/components/schemas/${name}` })
  const put = { requestBody: { content: { "application/json": { schema: reference("Input") } } } }
  const size = { enum: ["S", "M"] }
  const schemas = { Input: object({ $ref: optional(reference("Size")) }), Size: size }
  const { input } = typesOf({ paths: { "/v2/kinds/a/{key}": { put } }, components: { schemas } }, "a")
  assert.deepEqual(input, object({ $ref: optional(size) }))
})

test("an object of plain members has a field for each, in the order of the code", () => {
  const { fields, typed, isJSON } = begin(order)
  assert.deepEqual(fields.map(({ name }) => name),
    ["id", "amount", "size", "isPaid", "note", "rush", "weight"])
  assert.deepEqual(typed, ["", "", "", "", "", "", ""])
  assert.equal(isJSON, false)
})

test("fields become a value of their type; what is optional and empty is left out", () => {
  const cases = [
    [[order, "", "3", "M", "true", "", "", ""], { id: "", amount: 3, size: "M", isPaid: true }],
    [[order, "7", "-3", "S", "false", "x", "false", "1.5e1"],
      { id: "7", amount: -3, size: "S", isPaid: false, note: "x", rush: false, weight: 15 }],
    [[integer, " 9007199254740993 "], 9007199254740993n], [[number, "0.25"], 0.25], [[string, ""], ""],
    [[boolean, "true"], true], [[optional(integer), ""], null],
    [[object({ to: optional(string) }), ""], { to: null }],
    [[object({ ["__proto__"]: string }), "x"], JSON.parse(`{"__proto__":"x"}`)],
  ]
  for (const [[schema, ...typed], value] of cases) assert.deepEqual(typing(schema, ...typed), value)
})

test("a form sends no choice that the user has not made", () => {
  assert.throws(() => valueOf(begin(object({ approved: boolean }))), /Choose a value for “approved”/)
  assert.throws(() => valueOf(begin({ enum: ["S", "M"] })), /Choose a value/)
  assert.deepEqual(valueOf(turn(begin(object({ approved: boolean })))), { approved: null })
})

test("what is no number is refused, by its name", () => {
  for (const text of ["", "1.5", "12a", `"1"`, "true", "1e999"]) {
    assert.throws(() => typing(object({ delta: integer }), text), /“delta” must be a whole number/)
  }
  assert.throws(() => typing(number, "1,5"), /This must be a number/)
})

test("what fields cannot hold is JSON, with a skeleton to fill in", () => {
  const list = items => ({ type: "array", items })
  const cases = [
    [{}, ""], [undefined, ""], [list({}), "[]"], [list(string), `[""]`],
    [{ type: "object", additionalProperties: string }, "{}"], [object({}), "{}"],
    [object({ lines: list(object({ sku: string, count: integer })), note: optional(string) }),
      `{"lines":[{"sku":"","count":0}],"note":null}`],
    [optional(object({ size: { enum: ["S", "M"] }, any: {} })), `{"size":null,"any":null}`],
  ]
  for (const [schema, text] of cases) {
    const draft = begin(schema)
    assert.deepEqual([draft.fields, draft.isJSON, draft.text.replace(/\s/g, "")], [undefined, true, text])
  }
  assert.equal(valueOf(begin({})), undefined)
  assert.throws(() => valueOf({ ...begin({}), text: "no" }), /Invalid JSON/)
})

test("a value to begin with stands in the fields, or as JSON if they have no place for it", () => {
  const value = { id: "a", amount: 2n ** 60n, size: "M", isPaid: true }
  assert.deepEqual(begin(order, value).typed, ["a", "1152921504606846976", "M", "true", "", "", ""])
  assert.deepEqual(valueOf(begin(order, value)), value)
  const others = [{ ...value, more: 1 }, { ...value, size: "L" }, { ...value, id: "two\nlines" },
    { ...value, id: ["a"] }, 5]
  for (const other of others) {
    const draft = begin(order, other)
    assert.equal(draft.isJSON, true)
    assert.deepEqual(valueOf(draft), other)
  }
})

test("what was typed goes into the JSON and back", () => {
  const typed = ["a", "12x", "M", "true", "", "true", "9007199254740993"]
  const asJSON = turn({ ...begin(order), typed })
  assert.deepEqual(JSON.parse(asJSON.text.replace(/\d{16}/, "0")),
    { id: "a", amount: "12x", size: "M", isPaid: true, rush: true, weight: 0 })
  assert.deepEqual(turn(asJSON).typed, typed)
  for (const text of ["{", `{"id":"a","more":1}`, "[1]"]) {
    const stuck = turn({ ...asJSON, text })
    assert.deepEqual([stuck.isJSON, stuck.text, typeof stuck.error], [true, text, "string"])
  }
  assert.deepEqual(turn({ ...asJSON, text: "" }).typed, begin(order).typed)
})

test("a value that the fields would change is typed as JSON", () => {
  const schema = { type: "object", properties: { id: { type: "string" }, note: { type: "string" } },
    required: ["id"] }
  for (const value of [{ id: 5 }, { id: "5", note: "" }]) {
    const draft = begin(schema, value)
    assert.deepEqual([draft.isJSON, valueOf(draft)], [true, value])
  }
})
