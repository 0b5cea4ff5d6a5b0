import ApusProtocol

/// A valid JSON value that keeps its exact bytes, including member order, escapes and number spelling.
///
/// ```swift
/// let schema: RawJSON = ["type": "object", "properties": ["city": ["type": "string"]]]
/// schema["properties"]?["city"]?["type"]?.string    // "string"
/// ```
///
/// `Codable` stores the value as a string, so that no encoder can change its bytes.
public struct RawJSON: Hashable, Sendable, CustomStringConvertible {
    /// The JSON text in UTF-8.
    public let bytes: [UInt8]

    private init(trusted bytes: [UInt8]) { self.bytes = bytes }

    /// Parses UTF-8 JSON. Returns `nil` unless the bytes are exactly one JSON value, nested at most 64 levels
    /// deep.
    public init?(bytes: [UInt8]) {
        guard let place = try? JSONScanner.validate(bytes.span) else { return nil }
        self.bytes = place.count == bytes.count ? bytes : Array(bytes[place])
    }

    /// Parses JSON text. Returns `nil` unless the text is exactly one JSON value.
    public init?(parsing text: String) { self.init(bytes: Array(text.utf8)) }

    /// The JSON text.
    public var description: String { String(decoding: bytes, as: UTF8.self) }

    // MARK: Writing

    /// The JSON value `null`.
    public static let null = RawJSON(trusted: Array("null".utf8))

    /// Returns a JSON string, escaping `text` as needed.
    public static func string(_ text: String) -> Self {
        var bytes: [UInt8] = []
        JSONWriter.append(string: text, to: &bytes)
        return Self(trusted: bytes)
    }

    /// Returns a JSON number.
    public static func integer(_ value: Int) -> Self { Self(trusted: Array(String(value).utf8)) }

    /// Returns a JSON number, or `null` for infinity and NaN, which JSON cannot represent.
    public static func number(_ value: Double) -> Self {
        value.isFinite ? Self(trusted: Array(String(value).utf8)) : .null
    }

    /// Returns the JSON value `true` or `false`.
    public static func boolean(_ value: Bool) -> Self { Self(trusted: Array(String(value).utf8)) }

    /// Returns a JSON array of `elements`.
    public static func array(_ elements: [RawJSON]) -> Self {
        var bytes = [UInt8(ascii: "[")]
        for element in elements {
            if bytes.count > 1 { bytes.append(UInt8(ascii: ",")) }
            bytes += element.bytes
        }
        bytes.append(UInt8(ascii: "]"))
        return Self(trusted: bytes)
    }

    /// Creates an object with the members in this order, and omits those whose value is `nil`.
    public static func object(_ members: [(name: String, value: RawJSON?)]) -> Self {
        var bytes = [UInt8(ascii: "{")]
        for case (let name, let value?) in members {
            if bytes.count > 1 { bytes.append(UInt8(ascii: ",")) }
            JSONWriter.append(string: name, to: &bytes)
            bytes.append(UInt8(ascii: ":"))
            bytes += value.bytes
        }
        bytes.append(UInt8(ascii: "}"))
        return Self(trusted: bytes)
    }

    // MARK: Reading

    /// Whether the value is `null`.
    public var isNull: Bool { bytes[0] == UInt8(ascii: "n") }

    /// Whether the value is an object.
    public var isObject: Bool { bytes[0] == UInt8(ascii: "{") }

    /// The text of a string, or `nil` for any other value. An unpaired surrogate becomes U+FFFD.
    public var string: String? {
        exactString ?? (bytes[0] == UInt8(ascii: "\"") ? String(decoding: codeUnits, as: UTF16.self) : nil)
    }

    /// The text of a string, or `nil` for any other value and for a string with an unpaired surrogate.
    package var exactString: String? { JSONSlice(place: bytes.indices).string(in: bytes.span) }

    /// The UTF-16 code units of a string, including unpaired surrogates.
    package var codeUnits: [UInt16] {
        var units: [UInt16] = []
        var rest = bytes.dropFirst().dropLast()
        while !rest.isEmpty {
            if rest.starts(with: #"\u"#.utf8) {
                units.append(
                    UInt16(String(decoding: rest.prefix(6).dropFirst(2), as: UTF8.self), radix: 16) ?? 0)
                rest = rest.dropFirst(6)
                continue
            }
            let backslash = UInt8(ascii: "\\")
            let run = rest.first == backslash ? rest.prefix(2) : rest.prefix { $0 != backslash }
            let quote = [UInt8(ascii: "\"")]
            units += (RawJSON(bytes: quote + run + quote)?.exactString ?? "").utf16
            rest = rest.dropFirst(run.count)
        }
        return units
    }

    /// The integer value, or `nil` unless the JSON is a number without a fraction or exponent that fits in
    /// `Int`.
    public var integer: Int? { bytes.count <= 20 ? Int(description) : nil }

    /// The Boolean value, or `nil` if the value has another type.
    public var boolean: Bool? { JSONSlice(place: bytes.indices).boolean(in: bytes.span) }

    /// The elements of an array, or `nil` if the value has another type.
    public var elements: [RawJSON]? {
        (try? JSONScanner.elements(bytes.span, in: bytes.indices))?.map(fragment)
    }

    /// The members of an object in their original order. It is `nil` if the value is not an object or has a
    /// duplicate key.
    public var members: [(name: String, value: RawJSON)]? {
        (try? JSONSlice.members(of: bytes.span))?
            .sorted { $0.value.range.lowerBound < $1.value.range.lowerBound }
            .map { ($0.key, fragment($0.value.range)) }
    }

    /// Returns a member of an object, or `nil` if the member is absent or `null`.
    /// - Complexity: Linear in the size of the object.
    public subscript(name: String) -> RawJSON? {
        guard let slice = (try? JSONSlice.members(of: bytes.span))?[name] else { return nil }
        return slice.isNull(in: bytes.span) ? nil : fragment(slice.range)
    }

    private func fragment(_ place: Range<Int>) -> RawJSON { RawJSON(trusted: Array(bytes[place])) }
}

extension RawJSON: ExpressibleByStringInterpolation, ExpressibleByIntegerLiteral, ExpressibleByFloatLiteral,
    ExpressibleByBooleanLiteral, ExpressibleByArrayLiteral, ExpressibleByDictionaryLiteral
{
    /// Creates a JSON string. To parse JSON text, use ``init(parsing:)``.
    public init(stringLiteral value: String) { self = .string(value) }
    public init(integerLiteral value: Int) { self = .integer(value) }
    public init(floatLiteral value: Double) { self = .number(value) }
    public init(booleanLiteral value: Bool) { self = .boolean(value) }
    public init(arrayLiteral elements: RawJSON...) { self = .array(elements) }
    /// Creates an object, and omits the members whose value is `nil`.
    public init(dictionaryLiteral elements: (String, RawJSON?)...) { self = .object(elements) }
}

extension RawJSON: Codable {
    public init(from decoder: any Decoder) throws {
        let container = try decoder.singleValueContainer()
        guard let json = RawJSON(parsing: try container.decode(String.self)) else {
            throw DecodingError.dataCorruptedError(
                in: container, debugDescription: "the string does not contain valid JSON")
        }
        self = json
    }

    public func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        try container.encode(description)
    }
}
