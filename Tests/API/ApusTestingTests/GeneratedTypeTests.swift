#if SYSTEM_TIER
import ApusBase
import ApusGateway
import ApusModels
import Foundation
import TestTiers
import Testing

@testable import Apus

@Suite("Generated types")
struct GeneratedTypeTests {
    private struct Root<Value: Generated>: Codable { var value: Value }
    private struct Arguments<Value: Generated>: Codable { var choice: Choice<Int>, value: Value, last: Int }

    @Test(
        "W82: an unread value is with its owner, deleted with it, or set aside",
        .systemTier, arguments: [true, false])
    func unreadValuesNeverChangeOwners(isIdentified: Bool) throws {
        var kept = 0
        var setAside = 0
        // Few objects survive four edits, so the second half of the seeds makes only one.
        let half: UInt64 = isIdentified ? 40 : 120
        for seed in 0..<2 * half {
            var generator = Generator(seed: seed, isIdentified: isIdentified)
            let shape = generator.shape(depth: 1 + Int(seed % 3))
            let counts = try editWithOlderRelease(
                shape, edits: seed < half ? 4 : 1, &generator, "seed \(seed), \(shape)")
            kept = kept + counts.kept
            setAside = setAside + counts.setAside
        }
        #expect(kept > 100)
        #expect((setAside == 0) == isIdentified, "\(setAside) values were set aside")
    }

    private func editWithOlderRelease<Value: Generated>(
        _: Value.Type, edits: Int, _ generator: inout Generator, _ label: Comment
    ) throws -> (kept: Int, setAside: Int) {
        var root = Root(value: Value(&generator))
        var stored = try Generator.$isNewRelease.withValue(true) { try PayloadCoding.encode(root) }
        let owners = Set(root.value.cards(in: root.value).map(\.owner))
        var coding = EvolvingValue<Root<Value>>()
        var counts = (kept: 0, setAside: 0)
        generator.allowsTwins = false
        for turn in 0...edits {
            // Wake the actor before some turns. The first turn changes nothing.
            if turn == 0 || generator.below(2) == 0 {
                #expect(try coding.load(stored).value == root.value, label)
            }
            if turn > 0 { root.value.edit(&generator) }
            stored = try coding.encode(root)
            let newer = try Generator.$isNewRelease.withValue(true) { try coding.decode(stored) }
            try #require(newer.value == root.value, label)
            let aside = Self.cards(in: try JSONValue(stored)[SetAsideValues.name])
            #expect(SetAsideValues.exist(in: stored) == !aside.isEmpty, label)
            #expect(turn > 0 && !generator.isIdentified || aside.isEmpty, label)
            counts = (0, aside.count)
            for (owner, card) in root.value.cards(in: newer.value) {
                let expected = owners.contains(owner) && !aside.contains(owner) ? owner : nil
                try #require(card == expected, "turn \(turn) of \(label)")
                if card != nil { counts.kept += 1 }
            }
        }
        return counts
    }

    private static func cards(in json: JSONValue?) -> [Int] {
        guard case .object(let members) = json else { return json?.array?.flatMap { cards(in: $0) } ?? [] }
        return members.flatMap { $0 == "card" ? [$1.integer ?? 0] : cards(in: $1) }
    }

    // MARK: Schemas

    @Test("W85: a schema accepts what its type encodes, and rejects a missing required member", .systemTier)
    func schemasAgreeWithCodable() throws {
        var rejections = 0
        for seed in 0..<60 as Range<UInt64> {
            var generator = Generator(seed: seed)
            let shape = generator.shape(depth: 1 + Int(seed % 3))
            rejections += try checkSchemas(shape, &generator, "seed \(seed), \(shape)")
        }
        #expect(rejections > 200)
    }

    private func checkSchemas<Value: Generated>(
        _: Value.Type, _ generator: inout Generator, _ label: Comment
    ) throws -> Int {
        typealias Input = Arguments<Value>
        let tool = TypedSchema(Input.self)
        #expect(tool.problem == nil, label)
        let named = TypeProbe(recordsNames: true).shape(of: Input.self)
        let schemas = try [tool.json.bytes, OpenAPIText.write(schemaOf: named)].map { try JSONValue($0) }
        let input = Input(choice: Choice(&generator), value: Value(&generator), last: 1)
        let json = try JSONValue(Array(JSONEncoder().encode(input)))
        var rejections = 0
        for variant in [json] + Self.withoutOneMember(json).shuffled(using: &generator.random).prefix(8) {
            let decodes = (try? JSONDecoder().decode(Input.self, from: JSONEncoder().encode(variant))) != nil
            for schema in schemas {
                #expect(Self.satisfies(variant, schema) == decodes, "\(variant): \(label)")
            }
            if !decodes { rejections += 1 }
        }
        return rejections
    }

    private static func withoutOneMember(_ json: JSONValue) -> [JSONValue] {
        if case .object(let members) = json {
            // Keep struct keys whole, because JSON Schema cannot tell alternating keys from values.
            return members.filter { $0.key != "zones" }.sorted { $0.key < $1.key }.flatMap { name, member in
                ([nil] + withoutOneMember(member)).map { replacement in
                    var copy = json
                    copy[name] = replacement
                    return copy
                }
            }
        }
        let elements = json.array ?? []
        return elements.indices.flatMap { index in
            withoutOneMember(elements[index]).map {
                .array(elements[..<index] + [$0] + elements[(index + 1)...])
            }
        }
    }

    /// Validates the JSON Schema keywords that Apus writes.
    private static func satisfies(_ json: JSONValue, _ schema: JSONValue?) -> Bool {
        guard let schema, case .object = schema else { return schema != false }
        if let options = schema["anyOf"]?.array { return options.contains { satisfies(json, $0) } }
        if let constants = schema["enum"]?.array { return constants.contains(json) }
        switch (schema["type"]?.string, json) {
        case (nil, _), ("null", .null), ("integer", .integer), ("string", .string): return true
        case ("array", .array(let elements)): return elements.allSatisfy { satisfies($0, schema["items"]) }
        case ("object", .object(let members)):
            return (schema["required"]?.array ?? []).allSatisfy { members[$0.string ?? ""] != nil }
                && members.allSatisfy {
                    satisfies($1, schema["properties"]?[$0] ?? schema["additionalProperties"])
                }
        default: return false
        }
    }
}
#endif
