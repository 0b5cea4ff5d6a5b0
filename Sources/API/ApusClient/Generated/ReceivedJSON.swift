import Apus
import ApusProtocol
import Synchronization

/// The JSON that a client is decoding, in which an `UntypedValue` looks up whether a number is a date.
///
/// A decoder cannot see `DateMarker`, and a node would reject the date if it came back as a bare number.
final class ReceivedJSON: Sendable {
    @TaskLocal private static var current: ReceivedJSON?

    private let bytes: [UInt8]
    /// The whole value with its dates as text. Only the first lookup parses it.
    private let parsed: Mutex<UntypedValue?> = Mutex(nil)

    private init(_ bytes: [UInt8]) { self.bytes = bytes }

    /// Decodes a value that a node has sent.
    static func decode<Value: Decodable>(_ type: Value.Type, from bytes: [UInt8]) throws -> Value {
        try reading(bytes) { try PayloadCoding.decode(type, from: bytes) }
    }

    /// Calls `decode`, which must decode `bytes`.
    static func reading<Value>(_ bytes: [UInt8], _ decode: () throws -> Value) rethrows -> Value {
        try $current.withValue(ReceivedJSON(bytes), operation: decode)
    }

    /// Returns the text of the number at `path`, or nil if that number is not a date.
    static func dateText(at path: [any CodingKey]) throws -> String? {
        var value: UntypedValue? = try current?.withDatesAsText()
        for key in path {
            switch (value, key.intValue) {
            case (.object(let members), _): value = members[key.stringValue]
            case (.array(let elements), let index?) where elements.indices.contains(index):
                value = elements[index]
            default: return nil
            }
        }
        guard case .string(let text) = value else { return nil }
        return text
    }

    private func withDatesAsText() throws -> UntypedValue {
        if let known = parsed.withLock({ $0 }) { return known }
        let text: [UInt8] = DateMarker.asText(bytes)
        var value: UntypedValue = .null
        if text != bytes {
            value = try Self.$current.withValue(nil) {
                try PayloadCoding.decode(UntypedValue.self, from: text)
            }
        }
        parsed.withLock { $0 = value }
        return value
    }
}
