// How a value is typed: in fields, as far as its type allows that, or as JSON. The types are those that a
// node tells in its OpenAPI document.

import { format, parse } from "./apus/json.js"

/**
 * @typedef {object} Field
 * @property {string} [name] of the member; without one the field is the whole value
 * @property {"string" | "integer" | "number" | "boolean"} type
 * @property {string[]} [choices] what can be typed, if that is not any text
 * @property {boolean} isOptional an empty field says nothing
 * @property {null} [absent] what stands for nothing, where something must
 */

/**
 * A value that somebody types.
 * @typedef {object} Draft
 * @property {Field[]} [fields] none if its type has no form
 * @property {string[]} typed into the fields
 * @property {string} text the JSON
 * @property {boolean} isJSON which of the two counts
 * @property {number} [hidden] the index of a field that the dialog's buttons set
 * @property {string} [error] why it cannot be typed the other way
 */

/**
 * What the actors of a kind take: a schema for each, and null for nothing.
 * @typedef {{ input: any, actions: Map<string, any>, queues: Map<string, any> }} Types
 */

/** @param {any} document @param {string} kind @returns {Types | undefined} undefined if it does not say */
export function typesOf(document, kind) {
  const paths = document?.paths ?? {}
  const actor = `/v2/kinds/${kind}/{key}`
  if (!paths[actor]) return undefined
  const taken = request =>
    inlined(request?.requestBody?.content["application/json"].schema ?? null, document.components?.schemas)
  const members = (group, pick) => {
    const start = `${actor}/${group}/`
    const own = Object.keys(paths).filter(path => path.startsWith(start))
    return new Map(own.map(path =>
      [decodeURIComponent(path.slice(start.length)), pick(taken(paths[path].post))]))
  }
  return {
    input: taken(paths[actor].put), actions: members("actions", schema => schema),
    queues: members("queues", schema => schema?.properties?.body ?? {}),
  }
}

/**
 * Replaces each reference in a schema with its component. A node's components are never recursive.
 * @param {any} schema
 * @param {Record<string, any>} components
 * @returns {any}
 */
function inlined(schema, components) {
  if (typeof schema !== "object" || schema === null) return schema
  if (Array.isArray(schema)) return schema.map(item => inlined(item, components))
  // A property can also have the name `$ref`, but its value is then an object.
  if (typeof schema.$ref === "string") return inlined(components[schema.$ref.split("/").pop()], components)
  return Object.fromEntries(Object.entries(schema).map(([name, value]) => [name, inlined(value, components)]))
}

/**
 * @param {any} schema undefined if it is not known
 * @param {any} [value] to begin with
 * @returns {Draft}
 */
export function begin(schema, value) {
  const fields = schema && fieldsOf(schema)
  const typed = fields && typedFor(fields, value)
  const text = pretty(value === undefined && schema ? skeleton(bare(schema)) : value)
  return { fields, typed: typed ?? [], text, isJSON: !typed }
}

/**
 * The value; undefined if nothing was typed.
 * @param {Draft} draft
 * @throws {Error} which says what is wrong
 */
export function valueOf({ fields = [], typed, text, isJSON }) {
  if (!isJSON) return collect(fields, typed, refuse)
  try { return text.trim() === "" ? undefined : parse(text) } catch (error) {
    throw new Error(`Invalid JSON: ${error.message}. Put strings in double quotes.`)
  }
}

/** The same value, to be typed the other way. @param {Draft} draft @returns {Draft} */
export function turn(draft) {
  const { fields = [], typed, isJSON } = draft
  if (!isJSON) {
    // What is no number yet is a text there, and comes back as it was.
    const value = collect(fields, typed, (_, text) => text || null)
    return { ...draft, isJSON: true, text: pretty(value) }
  }
  try {
    const back = typedFor(fields, valueOf(draft))
    if (!back) throw new Error("The fields cannot represent this JSON.")
    return { ...draft, isJSON: false, typed: back, error: undefined }
  } catch (error) { return { ...draft, error: error.message } }
}

/**
 * Finds the Boolean that approves or rejects something, by its name or by the name of its queue.
 * @param {Draft} draft
 * @param {string} queue
 * @returns {number | undefined} the index of the field
 */
export function approvalField({ fields = [], isJSON }, queue) {
  const index = fields.findIndex(({ name = queue, type, isOptional }) =>
    type === "boolean" && !isOptional && /^(is_?)?(approve|approved|approvals?|accept|accepted)$/i.test(name))
  return isJSON || index < 0 ? undefined : index
}

/** A type without "or null". */
function bare(schema) {
  const others = schema.anyOf?.filter(({ type }) => type !== "null") ?? []
  return others.length === 1 ? bare(others[0]) : schema
}

/** The fields for a type; undefined if they cannot hold all of it. @returns {Field[] | undefined} */
function fieldsOf(schema) {
  const { type, properties = {}, required = [] } = schema
  // What may have more members than are known has no form.
  const isObject = type === "object" && Object.keys(properties).length > 0 && !schema.additionalProperties
  // Those that are required stand in the order of the code.
  const names = isObject ? [...new Set([...required, ...Object.keys(properties)])] : [undefined]
  const fields = names.map(name => isObject
    ? field(properties[name], name, required.includes(name)) : field(schema, undefined, true))
  return fields.includes(undefined) ? undefined : fields
}

/** @returns {Field | undefined} */
function field(schema, name, isRequired) {
  const { type, enum: values } = bare(schema)
  const texts = type === "number" ? undefined : values
  const choices = texts ?? (type === "boolean" ? ["true", "false"] : undefined)
  if (!choices?.length && !["string", "integer", "number"].includes(type)) return undefined
  const isOptional = !isRequired || bare(schema) !== schema
  return { name, type: texts ? "string" : type, choices, isOptional, absent: isRequired ? null : undefined }
}

/**
 * What a form has in its fields for a value.
 * @param {Field[]} fields
 * @param {any} value undefined for an empty form
 * @returns {string[] | undefined} undefined if something of the value would be lost
 */
function typedFor(fields, value) {
  const isWhole = fields[0].name === undefined
  const members = isWhole ? { "": value } : value ?? {}
  const names = fields.map(({ name = "" }) => name)
  const isKnown = typeof members === "object" && Object.keys(members).every(name => names.includes(name))
  if (!isKnown) return undefined
  const typed = fields.map(({ type, choices, isOptional }, place) => {
    const member = Object.hasOwn(members, names[place]) ? members[names[place]] : undefined
    // An empty optional field says nothing, and a text field makes a text of what it has.
    if (member === "" && isOptional) return undefined
    if (type === "string" && !["string", "undefined"].includes(typeof member) && member !== null) return undefined
    if ((member ?? "") === "") return ""
    const text = String(member)
    // A field has one line.
    const fits = typeof member !== "object" || member === null || member instanceof Number
    return fits && (choices ? choices.includes(text) : !/[\r\n]/.test(text)) ? text : undefined
  })
  return typed.includes(undefined) ? undefined : /** @type {string[]} */ (typed)
}

/** @param {Field[]} fields @param {string[]} typed @param {(field: Field, text: string) => any} misfit */
function collect(fields, typed, misfit) {
  const values = fields.map((field, place) => {
    const text = typed[place]
    if (text === "" && field.isOptional) return field.absent
    // A choice has no default, because the form must not send a value that the user did not choose.
    if (field.choices && !field.choices.includes(text)) return misfit(field, text)
    return read(field.type, text) ?? misfit(field, text)
  })
  if (fields[0].name === undefined) return values[0]
  return Object.fromEntries(fields.map(({ name }, place) => [name, values[place]])
    .filter(([, value]) => value !== undefined))
}

/** What a text says in a field of a type; undefined if nothing. */
function read(type, text) {
  if (type === "string") return text
  if (type === "boolean") return text === "true"
  try {
    const number = parse(text)
    const isWhole = typeof number === "bigint" || Number.isInteger(number)
    const isNumber = Number.isFinite(number) || number instanceof Number
    return isWhole || type === "number" && isNumber ? number : undefined
  } catch { return undefined }
}

/** @param {Field} field @returns {never} */
function refuse({ name, type, choices }) {
  if (choices) throw new Error(`Choose a value${name === undefined ? "" : ` for “${name}”`}.`)
  const needed = type === "integer" ? "a whole number, such as 12" : "a number, such as 1.5"
  throw new Error(`${name === undefined ? "This" : `“${name}”`} must be ${needed}.`)
}

/** A value of a type, for somebody to fill in; undefined if nothing is known of it. */
function skeleton(schema) {
  const { type, enum: texts, properties = {}, items } = schema
  if (texts || schema.anyOf || type === "boolean") return null
  if (type === "array") return [skeleton(items)].filter(item => item !== undefined)
  if (type !== "object") return { string: "", integer: 0, number: 0 }[type]
  const members = Object.entries(properties)
  return Object.fromEntries(members.map(([name, member]) => [name, skeleton(member) ?? null]))
}

/** @param {any} value */
function pretty(value) {
  const text = format(value) ?? ""
  // Numbers that JavaScript cannot hold stay as they are.
  return /[\d.]{16}/.test(text) ? text : JSON.stringify(value, undefined, 2) ?? ""
}
