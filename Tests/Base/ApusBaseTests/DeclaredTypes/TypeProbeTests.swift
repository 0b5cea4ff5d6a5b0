import Foundation
import Testing

@testable import ApusBase

private enum Status: String, Codable { case open, done }
private enum Colour: String, Codable, CaseIterable { case red, green }
/// An enum whose raw value "a" coincides with a sample string that `TypeProbe` feeds to decoders.
private enum Grade: String, Codable, CaseIterable { case a, b }
private enum Level: Int, Codable { case low = 1, high }
private enum Payment: Codable { case card(number: String), cash }

private struct Empty: Codable {}

private struct Line: Codable {
    var sku: String
    var price: Double?
}

private struct Order: Codable {
    var id: UUID
    var status: Status
    var level: Level
    var colour: Colour
    var lines: [Line]
    var byName: [String: Line]
    var next: [Order]
}

/// Accepts only strings that contain an @.
private struct Address: Codable {
    var text: String

    init(from decoder: any Decoder) throws {
        text = try decoder.singleValueContainer().decode(String.self)
        guard text.contains("@") else {
            throw DecodingError.dataCorrupted(.init(codingPath: [], debugDescription: "no address"))
        }
    }

    func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        try container.encode(text)
    }
}

private struct Mail: Codable {
    var to: Address
    var payment: Payment
    var late: Int
}

/// Decodes from an object but encodes as a string.
private struct AsymmetricCoding: Codable {
    var number: Int

    func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        try container.encode("\(number)")
    }
}

/// Accepts either a number or a string.
private enum Reference: Codable {
    case number(Int)
    case name(String)

    init(from decoder: any Decoder) throws {
        let container = try decoder.singleValueContainer()
        if let number = try? container.decode(Int.self) {
            self = .number(number)
        } else {
            self = .name(try container.decode(String.self))
        }
    }

    func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        switch self {
        case .number(let number): try container.encode(number)
        case .name(let name): try container.encode(name)
        }
    }
}

/// A tagged union: the `type` field determines which other fields are decoded.
private enum Shape: Codable {
    case circle(radius: Double)
    case square(side: Double)

    private enum Key: CodingKey { case type, radius, side }

    init(from decoder: any Decoder) throws {
        let container = try decoder.container(keyedBy: Key.self)
        if try container.decode(Colour.self, forKey: .type) == .red {
            self = .circle(radius: try container.decode(Double.self, forKey: .radius))
        } else {
            self = .square(side: try container.decode(Double.self, forKey: .side))
        }
    }

    func encode(to encoder: any Encoder) throws {
        var container = encoder.container(keyedBy: Key.self)
        guard case .circle(let radius) = self else { return }
        try container.encode(Colour.red, forKey: .type)
        try container.encode(radius, forKey: .radius)
    }
}

/// A type whose decoding is unbounded: it reads elements until an error occurs, and recurses without a limit.
private struct Greedy: Codable {
    var numbers: [Int] = []
    var more: [Greedy] = []

    private enum Key: CodingKey { case more }

    init(from decoder: any Decoder) throws {
        if var list = try? decoder.unkeyedContainer() {
            while let number = try? list.decode(Int.self) { numbers.append(number) }
        }
        more = [try Greedy(from: try decoder.container(keyedBy: Key.self).superDecoder(forKey: .more))]
    }
}

@Suite("JSON shape inference")
struct TypeProbeTests {
    @Test("Required and optional fields, enums, collections and recursive types are inferred")
    func infersFieldsAndNestedTypes() {
        let line = TypeShape.object(
            [.init(name: "sku", shape: .string), .init(name: "price", shape: .number, isOptional: true)],
            isWhole: true)
        #expect(
            TypeProbe.shape(of: Order.self)
                == .object(
                    [
                        .init(name: "id", shape: .formatted("uuid")),
                        .init(name: "status", shape: .literals(["open", "done"])),
                        .init(
                            name: "level",
                            shape: .numbers([
                                .init(name: "low", value: .integer(1), text: "1"),
                                .init(name: "high", value: .integer(2), text: "2"),
                            ])),
                        .init(name: "colour", shape: .literals(["red", "green"])),
                        .init(name: "lines", shape: .array(line)), .init(name: "byName", shape: .map(line)),
                        .init(name: "next", shape: .array(.reference(1))),
                    ], isWhole: true))
    }

    @Test("A validated string is inferred, and so are the fields after an enum")
    func validatedStringIsInferred() {
        guard case .object(let fields, let isWhole) = TypeProbe.shape(of: Mail.self) else {
            Issue.record("a mail is an object")
            return
        }
        #expect(fields.first == .init(name: "to", shape: .string))
        #expect(fields.map(\.name) == ["to", "payment", "late"] && isWhole)
    }

    @Test("A type that encodes differently than it decodes is unknown")
    func asymmetricCodingIsUnknown() { #expect(TypeProbe.shape(of: AsymmetricCoding.self) == .unknown) }

    @Test("Types with several forms or endless decoding are unknown")
    func ambiguousTypesAreUnknown() {
        #expect(TypeProbe.shape(of: Reference.self) == .unknown)
        #expect(TypeProbe.shape(of: Shape.self) == .unknown)
        #expect(TypeProbe.shape(of: Greedy.self) == .unknown)
    }

    @Test(
        "Standard types have their expected shapes",
        arguments: [
            (TypeProbe.shape(of: Int.self), TypeShape.integer), (TypeProbe.shape(of: Bool.self), .boolean),
            (TypeProbe.shape(of: Date.self), .formatted("date-time")),
            (TypeProbe.shape(of: Data.self), .described(.string, "Base64")),
            (TypeProbe.shape(of: URL.self), .string),
            (TypeProbe.shape(of: Grade.self), .literals(["a", "b"])),
            (TypeProbe.shape(of: Empty.self), .object([], isWhole: true)),
            (TypeProbe.shape(of: [String]?.self), .optional(.array(.string))),
            (TypeProbe.shape(of: [Int: Bool].self), .map(.boolean)),
            // A dictionary whose keys are not `String` or `Int` is encoded as an array of keys and values.
            (TypeProbe.shape(of: [Double: Bool].self), .pairs(key: .number, value: .boolean)),
        ])
    func standardTypesHaveExpectedShapes(_ found: TypeShape, _ wanted: TypeShape) { #expect(found == wanted) }
}
