import assert from "node:assert/strict"
import { test } from "node:test"
import { Decimal, decodeBase64, format, parse } from "../../src/json.js"

test("whole numbers arrive as they were sent, the large ones as bigint", () => {
  const cases = [
    ["9007199254740991", 9007199254740991],
    ["9007199254740993", 9007199254740993n],
    ["-9223372036854775808", -9223372036854775808n],
    ['{"a":[18446744073709551615,1]}', { a: [18446744073709551615n, 1] }],
    // Neither are these whole numbers, nor those in texts.
    ["1e300", 1e300],
    ["0.12345678901234567890", new Decimal("0.12345678901234567890")],
    ["12345678901234567890.5", new Decimal("12345678901234567890.5")],
    ['{"12345678901234567890":"\\"1234567890123456,"}', { "12345678901234567890": '"1234567890123456,' }],
    ['["\\\\",12345678901234567890]', ["\\", 12345678901234567890n]],
  ]
  for (const [text, value] of cases) assert.deepEqual(parse(text), value, text)
  for (const text of ["", "{", "012345678901234567890", "[12345678901234567890", '"12345678901234567890']) {
    assert.throws(() => parse(text), SyntaxError, text)
  }
})

test("a bigint is sent as a whole number, also where somebody has given it another form", () => {
  assert.equal(format({ id: 2n ** 63n, list: [-1n, "-1"] }), '{"id":9223372036854775808,"list":[-1,"-1"]}')
  BigInt.prototype.toJSON = function () { return `${this}n` }
  try { assert.equal(format([5n]), "[5]") } finally { delete BigInt.prototype.toJSON }
  assert.equal(format(undefined), undefined)
})

test("a megabyte of text is no burden", () => {
  const value = { text: '\\"'.repeat(200_000), id: 2n ** 60n }
  assert.deepEqual(parse(format(value)), value)
})

test("a date of Swift arrives as text, and nothing else is taken for one", () => {
  const cases = [
    ["804592800E+000", "2026-07-01T10:00:00Z"],
    ['{"at":804592800.25E+000,"n":1E+00}', { at: "2026-07-01T10:00:00.250Z", n: 1 }],
    ['["804592800E+000",-978307200E+000]', ["804592800E+000", "1970-01-01T00:00:00Z"]],
    ["820454399.999999E+000", "2026-12-31T23:59:59.999999Z"],
    ["820454399.9999999E+000", "2026-12-31T23:59:59.999999Z"],
    ["820454399.0001E+000", "2026-12-31T23:59:59.000100Z"],
    // The year 30000 has no such text.
    ["915000000000E+000", new Decimal("915000000000E+000")],
  ]
  for (const [text, value] of cases) assert.deepEqual(parse(text), value, text)
})

test("a date is never sent as a bare number", () => {
  const remote = '{"past":-99000000000.5E+000,"future":915000000000E+000}'
  assert.equal(format(parse(remote)), remote)
  assert.equal(format(parse("804592800E+000")), '"2026-07-01T10:00:00Z"')
  assert.equal(format(new Date(0)), '"1970-01-01T00:00:00.000Z"')
})

test("collections, bytes and large numbers are sent in the form that Swift reads", () => {
  const cases = [
    [new Map([["a", new Set([1n])], [2, null], ["__proto__", 3]]), '{"a":[1],"2":null,"__proto__":3}'],
    [[new Float32Array([0.5]), new BigInt64Array([-1n])], "[[0.5],[-1]]"],
    [new Uint8Array([1, 255, 0]).subarray(1), '"/wA="'],
    [[new Uint8Array(Buffer.from("a")), new ArrayBuffer(1)], '["YQ==","AA=="]'],
    [[2 ** 60, 1e300, new Decimal("1.10")], "[1152921504606846976,1e+300,1.10]"],
    [{ at: new Date(0), absent: undefined, method() {} }, '{"at":"1970-01-01T00:00:00.000Z"}'],
  ]
  for (const [value, text] of cases) assert.equal(format(value), text)
})

test("a value without an exact JSON form is rejected with the name of its field", () => {
  const circle = []
  circle.push(circle)
  const values = [
    NaN, -Infinity, new Date("31.12.2026"), new Float64Array([NaN]), Promise.resolve(1), new Blob(["a"]),
    new Map().keys(), new Map([[{}, 1]]), new Map([[1, 1], ["1", 2]]), { "\u00e9": 1, "e\u0301": 2 },
    new Error("no"), Symbol("a"), () => 1, "\ud800", circle, new Decimal(`0.${"7".repeat(40)}`),
  ]
  for (const value of values) assert.throws(() => format({ rows: [value] }), /the value\.rows\[0\]/)
})

test("toJSON and omitted members follow the rules of JSON.stringify", () => {
  const values = [
    Buffer.from("a"),
    Object.assign(new Uint8Array([1]), { toJSON() { return [...this] } }),
    { name: "a", secret: "b", toJSON() { return { ...this, secret: undefined } } },
    { hidden: { toJSON() {} }, tag: Symbol("a"), list: [{ toJSON() {} }] },
    { toJSON() {} },
  ]
  for (const value of values) assert.equal(format(value), JSON.stringify(value))
})

test("a decimal iterates over its text, which React needs to render it", () => {
  assert.deepEqual([...parse("0.33333333333333333333")], ["0.33333333333333333333"])
})

test("base64 is the same with and without Buffer, and decoded bytes share no memory", async () => {
  const { Buffer } = globalThis
  globalThis.Buffer = undefined
  const browser = await import("../../src/json.js?without-buffer").finally(() => { globalThis.Buffer = Buffer })
  for (const length of [0, 1, 2, 20_000]) {
    const bytes = Uint8Array.from({ length }, (_, index) => index * 7)
    assert.equal(browser.format(bytes), format(bytes))
    for (const decode of [decodeBase64, browser.decodeBase64]) {
      const decoded = decode(JSON.parse(format(bytes)))
      assert.deepEqual(decoded, bytes)
      assert.equal(decoded.buffer.byteLength, length)
    }
  }
})
