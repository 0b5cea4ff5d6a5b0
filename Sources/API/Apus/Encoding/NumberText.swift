import ApusProtocol
import Foundation

/// Reads text such as `"19.99"` where a type requires a number, because many libraries send decimals as text.
///
/// Text is converted only at a declaration whose mismatch has made the whole value fail. A decoder that tries
/// a number first and then a string therefore still receives the string.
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

    /// Each declaration costs one more pass over the value.
    private static let declarationsMax: Int = 256
    private static let digitsMax: Int = 400
    @TaskLocal private static var converted: Set<Declaration> = []

    /// Whether the current decoding converts text, for which it needs `DefaultsOverlay`.
    static var isConverting: Bool { !converted.isEmpty }

    /// Repeats `decode` with conversions, for a value that a client may have written.
    static func accepting<Value>(_ decode: () throws -> Value) throws -> Value {
        do {
            return try decode()
        } catch {
            return try retry(after: error, decode)
        }
    }

    private static func retry<Value>(after first: any Error, _ decode: () throws -> Value) throws -> Value {
        var failure = first
        var declarations: Set<Declaration> = []
        while let next = Declaration(failure), !declarations.contains(next) {
            guard declarations.count < declarationsMax else { break }
            declarations.insert(next)
            do {
                return try $converted.withValue(declarations, operation: decode)
            } catch {
                failure = error
            }
        }
        throw failure
    }

    /// Returns the number whose text has caused `error`, or throws if it must not be converted.
    static func recover<Value>(from error: DecodingError, text: () throws -> String) throws -> Value {
        guard isConverting, let declaration = Declaration(error), converted.contains(declaration),
            let digits = (try? text()).flatMap(plainDigits), let value = number(Value.self, digits) as? Value
        else { throw error }
        return value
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
        let bytes = Array(text.utf8)
        guard bytes.count <= digitsMax, bytes.allSatisfy("0123456789+-.eE".utf8.contains),
            (try? JSONScanner.validate(bytes.span)) != nil
        else { return nil }
        let parts = text.lowercased().split(separator: "e")
        guard let exponent = parts.count == 1 ? 0 : Int(parts[1]), exponent.magnitude <= digitsMax
        else { return nil }
        let halves = parts[0].drop { $0 == "-" }.split(separator: ".")
        let zeros = String(repeating: "0", count: abs(exponent))
        let padded: String = zeros + halves.joined(separator: "") + zeros
        let point = zeros.count + halves[0].count + exponent
        let whole = padded.prefix(point).drop { $0 == "0" }
        var fraction = padded.dropFirst(point)
        while fraction.last == "0" { fraction.removeLast() }

        var digits = whole.isEmpty ? "0" : String(whole)
        if !fraction.isEmpty { digits += ".\(fraction)" }
        return text.hasPrefix("-") && digits != "0" ? "-\(digits)" : digits
    }
}
