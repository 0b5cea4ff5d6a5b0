import ApusBase
import Foundation

/// A type that a search attribute can have: a string, an integer, a `Double`, a `Bool`, a date or a `UUID`.
///
/// An enumeration with such a raw value needs no conformance. Convert any other type in the attribute's
/// closure.
public protocol SearchValue: Sendable {
    /// How values of this type are indexed.
    static var searchEncoding: SearchEncoding<Self> { get }
}

/// The way in which a ``SearchValue`` is indexed.
public struct SearchEncoding<Value>: Sendable {
    package let type: AttributeType
    var isClamped: Bool = false
    /// Converts a value to its indexed form. Returns nil if the value cannot be ordered, such as NaN.
    package let encode: @Sendable (Value) -> AttributeValue.Content?
}

extension SearchValue where Self: BinaryInteger {
    /// Indexes the value as an integer, clamped to the range of `Int64`.
    public static var searchEncoding: SearchEncoding<Self> {
        SearchEncoding(type: .integer, isClamped: Self(exactly: UInt64.max) != nil) {
            .integer(Int64(clamping: $0))
        }
    }
}

extension Int: SearchValue {}
extension Int8: SearchValue {}
extension Int16: SearchValue {}
extension Int32: SearchValue {}
extension Int64: SearchValue {}
extension UInt: SearchValue {}
extension UInt8: SearchValue {}
extension UInt16: SearchValue {}
extension UInt32: SearchValue {}
extension UInt64: SearchValue {}

extension String: SearchValue {
    /// Indexes the value as a string.
    public static var searchEncoding: SearchEncoding<Self> { SearchEncoding(type: .string) { .string($0) } }
}

extension Bool: SearchValue {
    /// Indexes the value as a Boolean.
    public static var searchEncoding: SearchEncoding<Self> { SearchEncoding(type: .boolean) { .boolean($0) } }
}

extension Double: SearchValue {
    /// Indexes the value as a number. Infinity and NaN are not indexed.
    public static var searchEncoding: SearchEncoding<Self> {
        SearchEncoding(type: .number) { $0.isFinite ? .number($0) : nil }
    }
}

extension UUID: SearchValue {
    /// Indexes the value as a UUID string.
    public static var searchEncoding: SearchEncoding<Self> {
        SearchEncoding(type: .uuid) { .string($0.uuidString) }
    }
}

extension Timestamp: SearchValue {
    /// Indexes the value as a date with millisecond precision.
    public static var searchEncoding: SearchEncoding<Self> {
        SearchEncoding(type: .date) { .date(Int64($0.rawValue / 1_000)) }
    }
}

extension Date: SearchValue {
    /// Indexes the value as a date with millisecond precision.
    public static var searchEncoding: SearchEncoding<Self> {
        SearchEncoding(type: .date) {
            Int64(exactly: ($0.timeIntervalSince1970 * 1_000).rounded()).map(AttributeValue.Content.date)
        }
    }
}
