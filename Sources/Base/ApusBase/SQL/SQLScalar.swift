import Foundation

/// A type that maps directly to a SQLite value, without being encoded as JSON.
protocol SQLScalar {
    /// The value to store, or nil if SQLite cannot store it exactly.
    var sqlValue: SQLValue? { get }
    /// Converts a stored value to this type, or returns nil if that is not possible.
    init?(_ value: SQLValue)
}

extension SQLScalar where Self: BinaryInteger {
    var sqlValue: SQLValue? { Int64(exactly: self).map { .integer($0) } }

    init?(_ value: SQLValue) {
        switch value {
        case .integer(let number): self.init(exactly: number)
        case .real(let number): self.init(exactly: number)
        default: return nil
        }
    }
}
extension Int: SQLScalar {}
extension Int8: SQLScalar {}
extension Int16: SQLScalar {}
extension Int32: SQLScalar {}
extension Int64: SQLScalar {}
extension UInt: SQLScalar {}
extension UInt8: SQLScalar {}
extension UInt16: SQLScalar {}
extension UInt32: SQLScalar {}
extension UInt64: SQLScalar {}

extension SQLScalar where Self: BinaryFloatingPoint {
    // Reject NaN, which SQLite would silently store as NULL.
    var sqlValue: SQLValue? { isNaN ? nil : .real(Double(self)) }

    init?(_ value: SQLValue) {
        switch value {
        case .integer(let number): self.init(exactly: number)
        case .real(let number):
            // Allow rounding to the nearest `Float`, but reject overflow to infinity and underflow to zero.
            let rounded = Self(number)
            guard rounded.isFinite == number.isFinite, rounded.isZero == number.isZero else { return nil }
            self = rounded
        default: return nil
        }
    }
}
extension Double: SQLScalar {}
extension Float: SQLScalar {}

extension SQLValue: SQLScalar {
    var sqlValue: SQLValue? { self }

    init?(_ value: SQLValue) { self = value }
}

extension Bool: SQLScalar {
    var sqlValue: SQLValue? { .integer(self ? 1 : 0) }

    init?(_ value: SQLValue) {
        guard case .integer(let number) = value else { return nil }
        self = number != 0
    }
}

extension String: SQLScalar {
    var sqlValue: SQLValue? { .text(self) }

    init?(_ value: SQLValue) {
        guard case .text(let text) = value else { return nil }
        self = text
    }
}

extension Data: SQLScalar {
    var sqlValue: SQLValue? { .blob([UInt8](self)) }

    init?(_ value: SQLValue) {
        guard case .blob(let bytes) = value else { return nil }
        self.init(bytes)
    }
}

extension Array: SQLScalar where Element == UInt8 {
    var sqlValue: SQLValue? { .blob(self) }

    init?(_ value: SQLValue) {
        guard case .blob(let bytes) = value else { return nil }
        self = bytes
    }
}

extension UUID: SQLScalar {
    var sqlValue: SQLValue? { .text(uuidString) }

    init?(_ value: SQLValue) {
        switch value {
        case .text(let text): self.init(uuidString: text)
        case .blob(let bytes) where bytes.count == 16:
            self = bytes.withUnsafeBytes { UUID(uuid: $0.loadUnaligned(as: uuid_t.self)) }
        default: return nil
        }
    }
}

extension URL: SQLScalar {
    var sqlValue: SQLValue? { .text(absoluteString) }

    init?(_ value: SQLValue) {
        guard case .text(let text) = value else { return nil }
        self.init(string: text)
    }
}

extension Decimal: SQLScalar {
    /// The number as text, which preserves every digit, or nil for NaN. Note that SQLite converts this text
    /// to a 15-digit REAL in a DECIMAL or NUMERIC column.
    var sqlValue: SQLValue? { isNaN ? nil : .text(description) }

    init?(_ value: SQLValue) {
        switch value {
        case .integer(let number): self.init(number)
        // Use the shortest round-trip representation, not the exact binary fraction.
        case .real(let number): self.init(exactText: "\(number)")
        case .text(let text): self.init(exactText: text)
        default: return nil
        }
    }

    /// Parses a decimal number exactly. `init(string:)` alone would ignore trailing text and drop digits
    /// beyond its precision.
    private init?(exactText text: String) {
        guard let wanted = DecimalDigits(text), let value = Decimal(string: wanted.text),
            DecimalDigits(value.description) == wanted
        else { return nil }
        self = value
    }
}

/// A decimal number in a normal form, so that two spellings of it compare equal.
private struct DecimalDigits: Equatable {
    private var isNegative = false
    /// The significant digits, without leading or trailing zeros. The array is empty for zero.
    private var digits: [UInt8] = []
    private var exponent = 0

    var text: String {
        digits.isEmpty
            ? "0" : "\(isNegative ? "-" : "")\(String(decoding: digits, as: UTF8.self))e\(exponent)"
    }

    init?(_ text: String) {
        let parts = Array(text.utf8).split(maxSplits: 1, omittingEmptySubsequences: false) {
            $0 | 0x20 == 0x65
        }
        guard let power = parts.count == 1 ? 0 : Int16(String(decoding: parts[1], as: UTF8.self)) else {
            return nil
        }
        var mantissa = parts[0]
        let hasMinus = mantissa.first == UInt8(ascii: "-")
        if hasMinus || mantissa.first == UInt8(ascii: "+") { mantissa.removeFirst() }
        let halves = mantissa.split(
            separator: UInt8(ascii: "."), maxSplits: 1, omittingEmptySubsequences: false)
        let all = Array(halves.joined())
        guard !all.isEmpty, all.allSatisfy({ (0x30...0x39).contains($0) }) else { return nil }
        guard let first = all.firstIndex(where: { $0 != 0x30 }),
            let last = all.lastIndex(where: { $0 != 0x30 })
        else { return }
        isNegative = hasMinus
        digits = Array(all[first...last])
        exponent = Int(power) + halves[0].count - 1 - last
    }
}

extension Date: SQLScalar {
    /// Stored in the text format of SQLite's date functions, with millisecond precision.
    var sqlValue: SQLValue? { SQLDate.text(of: self).map { .text($0) } }

    init?(_ value: SQLValue) {
        switch value {
        case .integer(let seconds): self.init(.real(Double(seconds)))
        case .real(let seconds):
            guard SQLDate.ambiguity(ofUnixTime: seconds) == nil else { return nil }
            self.init(timeIntervalSince1970: seconds)
        case .text(let text):
            guard let date = SQLDate.date(from: text) else { return nil }
            self = date
        default: return nil
        }
    }
}
