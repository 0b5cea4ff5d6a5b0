import ApusProtocol
import Foundation
import Synchronization

/// Reads text such as `"19.99"` where a type requires a number, because many libraries send decimals as text.
///
/// Text is converted where a decoder requests a number, even if that decoder would catch the mismatch. A
/// decoder that also reads the value as text, such as one for untyped JSON, still receives the text.
enum NumberText {
    /// A property that requires a number. All elements of its arrays and dictionaries share it.
    private struct Declaration: Hashable {
        let number: ObjectIdentifier
        let keyType: ObjectIdentifier?
        let name: String?

        /// Returns nil unless the error is a mismatch with a numeric type.
        init?(_ error: any Error) {
            guard case DecodingError.typeMismatch(let wanted, let context) = error, wanted is any Numeric.Type
            else { return nil }
            // A dictionary's key type accepts any name, whereas `CodingKeys` accepts only its cases.
            let key = context.codingPath.last {
                $0.intValue == nil && type(of: $0).init(stringValue: "") == nil
            }
            number = ObjectIdentifier(wanted)
            keyType = key.map { ObjectIdentifier(type(of: $0)) }
            name = key?.stringValue
        }
    }

    /// The requests that one trial decoding has made for the text of numbers.
    private final class Survey: Sendable {
        let mismatches: Mutex<[(path: [String], declaration: Declaration)]> = Mutex([])
        let textPaths: Mutex<Set<[String]>> = Mutex([])

        /// The declarations that requested a number for a value that no decoder has read as text.
        var unmetDeclarations: Set<Declaration> {
            let read = textPaths.withLock { $0 }
            return Set(mismatches.withLock { $0 }.filter { !read.contains($0.path) }.map(\.declaration))
        }
    }

    /// A mismatch can hide the next one, so each declaration can cost one more pass over the value.
    private static let declarationsMax: Int = 256
    @TaskLocal private static var converted: Set<Declaration> = []
    @TaskLocal private static var survey: Survey?

    /// Whether the current decoding converts text, for which it needs `DefaultsOverlay`.
    static var isConverting: Bool { !converted.isEmpty }

    /// Runs `decode` with the conversions that `type` needs for JSON that a client may have written.
    static func accepting<Value: Decodable, Output>(
        for type: Value.Type, in json: [UInt8], _ decode: () throws -> Output
    ) throws -> Output {
        guard type != String.self, mayContainNumberText(json) else { return try decode() }
        return try $converted.withValue(declarations(of: type, in: json), operation: decode)
    }

    private static func declarations<Value: Decodable>(
        of type: Value.Type, in json: [UInt8]
    ) -> Set<Declaration> {
        var known: Set<Declaration> = []
        for _ in 0..<declarationsMax {
            let trial = Survey()
            var found: Set<Declaration> = []
            do {
                try $survey.withValue(trial) {
                    try $converted.withValue(known) {
                        _ = try PayloadCoding.decodeWithOverlay(type, from: json)
                    }
                }
            } catch {
                // A decoder can inspect the text, and still require a number.
                if let required = Declaration(error) { found.insert(required) }
            }
            found.formUnion(trial.unmetDeclarations)
            if found.isSubset(of: known) { break }
            known.formUnion(found)
        }
        return known
    }

    /// Returns false if no string can be a number, which spares most values the trial decoding.
    private static func mayContainNumberText(_ json: [UInt8]) -> Bool {
        json.withUnsafeBufferPointer { bytes in
            guard let start = bytes.baseAddress else { return false }
            let quote = UInt8(ascii: "\"")
            var index = 0
            while let found = memchr(start + index, Int32(quote), bytes.count - index) {
                let first = UnsafeRawPointer(found) - UnsafeRawPointer(start) + 1
                index = first
                while index < bytes.count, JSONNumber.allows(bytes[index]) { index += 1 }
                if index == bytes.count { break }
                if index > first, bytes[index] == quote { return true }
                if bytes[index...].starts(with: #"\u00"#.utf8) { return true }
            }
            return false
        }
    }

    /// Records that a decoder has read a scalar without a conversion.
    static func didRead<Value>(_ type: Value.Type, at path: () -> [any CodingKey]) {
        let readsText = type == String.self || type == Date.self || type == Data.self || type == URL.self
        guard readsText, let survey else { return }
        let place = names(in: path())
        survey.textPaths.withLock { _ = $0.insert(place) }
    }

    /// Returns the number whose text has caused `error`, or throws if it must not be converted.
    static func recover<Value>(
        from error: DecodingError, at path: () -> [any CodingKey], text: () throws -> String
    ) throws -> Value {
        guard isConverting || survey != nil, let declaration = Declaration(error),
            let digits = (try? text()).flatMap(plainDigits), let value = number(Value.self, digits) as? Value
        else { throw error }
        if converted.contains(declaration) { return value }
        let place = names(in: path())
        survey?.mismatches.withLock { $0.append((place, declaration)) }
        throw error
    }

    private static func names(in path: [any CodingKey]) -> [String] {
        path.map { key in key.intValue.map { String($0) } ?? key.stringValue }
    }

    /// Returns nil if the type would lose digits. A binary floating-point type takes the nearest value.
    private static func number(_ type: Any.Type, _ digits: String) -> Any? {
        if let type = type as? any FixedWidthInteger.Type { return type.init(digits, radix: 10) }
        if type == Decimal.self {
            let value = Decimal(string: digits)
            return value?.description == digits ? value : nil
        }
        guard let type = type as? any Decodable.Type else { return nil }
        return try? JSONDecoder().decode(type, from: Data(digits.utf8))
    }

    /// Rewrites a JSON number without an exponent or needless zeros. Returns nil for any other text.
    static func plainDigits(_ text: String) -> String? {
        JSONNumber.plainDigits(ArraySlice(text.utf8)).map { String(decoding: $0, as: UTF8.self) }
    }
}
