import ApusBase
import ApusProtocol
import Foundation

/// Encodes and decodes user values, such as state, inputs and results. The format is JSON, so that people and
/// tools can read stored data. All functions are thread-safe.
package enum PayloadCoding {
    // The coders can be shared, because they hold only configuration. Sorted keys give equal values equal
    // bytes. Otherwise a turn that changes nothing could still rewrite the state.
    private static let encoder = {
        let encoder = JSONEncoder()
        encoder.outputFormatting = .sortedKeys
        encoder.dateEncodingStrategy = .custom(DateCoding.write)
        return encoder
    }()
    private static let decoder = {
        let decoder = JSONDecoder()
        decoder.dateDecodingStrategy = .custom(DateCoding.read)
        decoder.dataDecodingStrategy = .custom(Base64Text.read)
        return decoder
    }()
    private static let inputDecoder: JSONDecoder = {
        let decoder = JSONDecoder()
        decoder.dateDecodingStrategy = .custom(BareDates.read)
        decoder.dataDecodingStrategy = .custom(Base64Text.read)
        return decoder
    }()

    /// Encodes a value as JSON.
    /// - Throws: An `EncodingError` for a value that JSON cannot represent, such as NaN, or
    ///   `message.too_deep`.
    package static func encode<Value: Encodable>(_ value: Value) throws -> [UInt8] {
        // Try the fast path for scalars, the most common step results. It compares types before casting,
        // because a failed cast costs as much as encoding a number.
        var memory: EncodedCollections?
        return try encodeScalar(value) ?? JSONOutput.encode(value, capacity: 64, &memory)
            ?? encodeWithFoundation(value)
    }

    /// Encodes a value incrementally, reusing the JSON of unchanged collection elements from the cache
    /// `memory`.
    /// - Returns: The JSON, or nil if it equals `before`.
    package static func encode<Value: Encodable>(
        _ value: Value, previous before: [UInt8], _ memory: inout EncodedCollections?
    ) throws -> [UInt8]? {
        let capacity = before.count + before.count / 16 + 16
        let bytes =
            try encodeScalar(value) ?? JSONOutput.encode(value, capacity: capacity, &memory)
            ?? encodeWithFoundation(value, checkingUnless: before)
        return ValueEdit.isEqual(bytes, before) ? nil : bytes
    }

    /// Encodes a value with `JSONEncoder`. It is the fallback for `JSONOutput`, whose tests compare against
    /// it.
    package static func encodeWithFoundation(
        _ value: some Encodable, checkingUnless before: [UInt8] = []
    ) throws -> [UInt8] {
        let bytes = try encodeUnchecked(value)
        if bytes != before { try checkParsable(bytes, of: value) }
        return bytes
    }

    /// Rejects Foundation output that clients cannot parse: a `Decimal` NaN, or excessive nesting.
    private static func checkParsable<Value: Encodable>(_ bytes: [UInt8], of value: Value) throws {
        do throws(JSONError) {
            try JSONScanner.check(written: bytes.span, levels: JSONScanner.valueDepthMax)
        } catch {
            guard error.reason != .tooDeep else { throw ActorError.tooDeep("a value of type \(Value.self)") }
            throw EncodingError.invalidValue(
                value,
                EncodingError.Context(
                    codingPath: [],
                    debugDescription: "the value contains a Decimal NaN, which JSON cannot represent"))
        }
    }

    private static func encodeUnchecked<Value: Encodable>(_ value: Value) throws -> [UInt8] {
        do {
            return try DateCoding.withDatePlaceholders { Array(try encoder.encode(value)) }
        } catch EncodingError.invalidValue(
            let wrong, let context)
        {
            // Recognize Foundation's error for more than 512 nesting levels.
            guard context.codingPath.isEmpty, context.debugDescription.hasPrefix("Unable to encode the given")
            else { throw EncodingError.invalidValue(wrong, context) }
            throw ActorError.tooDeep("a value of type \(Value.self)")
        }
    }

    private static func encodeScalar<Value: Encodable>(_ value: Value) -> [UInt8]? {
        // Each bit cast is safe because the type was just checked. `as?` would add a runtime call to every
        // step.
        if Value.self == Int.self { return JSONOutput.encode(integer: unsafeBitCast(value, to: Int.self)) }
        if Value.self == String.self { return encodeScalar(unsafeBitCast(value, to: String.self)) }
        if Value.self == Bool.self, let flag = value as? Bool { return Array((flag ? "true" : "false").utf8) }
        if Value.self == NoOutput.self || Value.self == NoInput.self { return Payload.null.bytes }
        if Value.self == NoState.self { return Array("{}".utf8) }
        if Value.self == Int?.self, let number = value as? Int { return JSONOutput.encode(integer: number) }
        if Value.self == String?.self, let text = value as? String { return encodeScalar(text) }
        return nil
    }

    private static func encodeScalar(_ text: String) -> [UInt8]? {
        var text = text
        guard text.withUTF8({ isUnescapedASCII(UnsafeRawBufferPointer($0)) }) else { return nil }
        var bytes: [UInt8] = []
        bytes.reserveCapacity(text.utf8.count + 2)
        bytes.append(UInt8(ascii: "\""))
        bytes.append(contentsOf: text.utf8)
        bytes.append(UInt8(ascii: "\""))
        return bytes
    }

    /// Decodes a value. `isInput` reports its dates to `BareDates`.
    package static func decode<Value: Decodable>(
        _ type: Value.Type, from bytes: [UInt8], isInput: Bool = false
    ) throws -> Value {
        // The bit cast is safe because the type is checked first. `as?` would slow down every replayed step.
        if type == Int.self, let number = parseInt(bytes) { return unsafeBitCast(number, to: type) }
        if type == NoInput.self, let value = NoInput() as? Value { return value }
        if type == NoOutput.self, let value = NoOutput() as? Value { return value }
        if type == Bool.self, bytes.count <= 5 {
            if bytes == Array("true".utf8), let value = true as? Value { return value }
            if bytes == Array("false".utf8), let value = false as? Value { return value }
        }
        if type == String.self, bytes.count >= 2, bytes.first == UInt8(ascii: "\""),
            bytes.last == UInt8(ascii: "\""),
            bytes[1..<bytes.count - 1].withUnsafeBytes(isUnescapedASCII),
            let value = String(decoding: bytes[1..<bytes.count - 1], as: UTF8.self) as? Value
        {
            return value
        }
        return try decode(type, from: bytes, using: isInput ? inputDecoder : decoder)
    }

    /// Decodes a stored value that a client may have written, in which a number can be text (`NumberText`).
    static func decodeAcceptingNumberText<Value: Decodable>(
        _ type: Value.Type, from bytes: [UInt8]
    ) throws -> Value {
        try NumberText.accepting(for: type, in: bytes) { try decode(type, from: bytes) }
    }

    /// Decodes with another decoder's settings, for JSON that Apus did not write.
    package static func decode<Value: Decodable>(
        _ type: Value.Type, from bytes: [UInt8], using decoder: JSONDecoder
    ) throws -> Value {
        if NumberText.isConverting, let value = try decodeWithOverlay(type, from: bytes, using: decoder) {
            return value
        }
        let data = Data(bytes)
        do { return try decoder.decode(type, from: data) } catch DecodingError.keyNotFound {
            // Retry with default values, in case the field was added to the type after the JSON was written.
            return try decoder.decode(DefaultsOverlay<Value>.self, from: data).value
        }
    }

    /// Decodes through the containers that `NumberText` needs. Returns nil for the JSON `null`.
    static func decodeWithOverlay<Value: Decodable>(
        _ type: Value.Type, from bytes: [UInt8], using decoder: JSONDecoder = decoder
    ) throws -> Value? {
        // The optional makes a top-level `Decimal` pass through a container of the overlay.
        try decoder.decode(DefaultsOverlay<Value?>.self, from: Data(bytes)).value
    }

    /// Decodes `bytes` as `type`, and returns which JSON members the type's decoder accessed.
    static func trace<Value: Decodable>(_ type: Value.Type, in bytes: [UInt8]) throws -> DecodingTrace {
        try decoder.decode(TracedDecoding<Value>.self, from: Data(bytes)).trace
    }

    /// Compares two JSON scalars by value, because clients write numbers, dates and UUIDs in several forms.
    static func isSameScalar(_ stored: [UInt8], _ new: [UInt8]) -> Bool {
        func isSame<Value: Decodable & Equatable>(_ type: Value.Type) -> Bool {
            (try? decode(type, from: stored) == decode(type, from: new)) == true
        }
        let (wasDate, isDate) = (DateMarker.asText(stored) != stored, DateMarker.asText(new) != new)
        guard stored.first == UInt8(ascii: "\"") else { return wasDate == isDate && isSame(Decimal.self) }
        if NumberText.isConverting, let digits = NumberText.plainDigits(String(decoding: new, as: UTF8.self))
        {
            return (try? decode(String.self, from: stored)).flatMap(NumberText.plainDigits) == digits
        }
        return isSame(String.self) || isSame(UUID.self) || isDate && isSame(Date.self)
    }

    /// Decodes a value, and adds the coding path to the error for an out-of-range number.
    static func decodeWithPaths<Value: Decodable>(
        _ type: Value.Type, from bytes: [UInt8], isInput: Bool = false
    ) throws -> Value {
        do {
            return try decode(type, from: bytes, isInput: isInput)
        } catch DecodingError.dataCorrupted(let context) where context.codingPath.isEmpty {
            // The overlay would read a top-level date without the date strategy.
            if type == Date.self { throw DecodingError.dataCorrupted(context) }
            let decoder = isInput ? inputDecoder : Self.decoder
            do {
                return try decoder.decode(DefaultsOverlay<Value>.self, from: Data(bytes)).value
            } catch DecodingError.typeMismatch(let wanted, let place)
                where wanted is any FixedWidthInteger.Type
                || wanted is any BinaryFloatingPoint.Type && !place.codingPath.isEmpty
                || wanted == Decimal.self && isInput
            {
                throw DecodingError.typeMismatch(wanted, place)
            } catch {
                // For dates, URLs and custom types, the original error is more informative.
                throw DecodingError.dataCorrupted(context)
            }
        }
    }

    /// Whether all bytes are ASCII and need no escaping. `allSatisfy` is much slower in a debug build.
    private static func isUnescapedASCII(_ bytes: UnsafeRawBufferPointer) -> Bool {
        let quote = UInt8(ascii: "\"")
        let backslash = UInt8(ascii: "\\")
        let slash = UInt8(ascii: "/")
        for byte in bytes {
            guard byte >= 0x20, byte < 0x7F else { return false }
            if byte == quote || byte == backslash || byte == slash { return false }
        }
        return true
    }

    private static func parseInt(_ bytes: [UInt8]) -> Int? {
        guard let first = bytes.first, bytes.count <= 18 else { return nil }
        let digits = first == UInt8(ascii: "-") ? bytes[1...] : bytes[...]
        guard let lead = digits.first, lead != UInt8(ascii: "0") || digits.count == 1 else { return nil }
        var value = 0
        for digit in digits {
            guard digit >= 0x30, digit <= 0x39 else { return nil }
            value = value * 10 + Int(digit - 0x30)
        }
        return first == UInt8(ascii: "-") ? -value : value
    }
}
