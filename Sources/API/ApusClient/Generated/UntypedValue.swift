import Apus
import ApusProtocol
import Foundation

/// Any JSON value. Generated types use it where the node cannot describe a type, as for a recursive property.
///
/// A date is a ``string(_:)`` in the format of RFC 3339, with up to six fractional digits.
public enum UntypedValue: Codable, Hashable, Sendable {
    case null
    case boolean(Bool)
    case number(Decimal)
    /// A number outside the range of `Decimal`.
    case double(Double)
    case string(String)
    case array([UntypedValue])
    case object([String: UntypedValue])

    /// Converts a value of your own type. A date becomes text.
    public init(encoding value: some Encodable) throws {
        self = try PayloadCoding.decode(Self.self, from: DateMarker.asText(PayloadCoding.encode(value)))
    }

    /// Converts the value to your own type.
    public func decode<Value: Decodable>(as type: Value.Type) throws -> Value {
        try PayloadCoding.decode(type, from: PayloadCoding.encode(self))
    }

    public init(from decoder: any Decoder) throws {
        let container = try decoder.singleValueContainer()
        if container.decodeNil() {
            self = .null
        } else if let value = try? container.decode(Bool.self) {
            self = .boolean(value)
        } else if let value = try? container.decode(String.self) {
            self = .string(value)
        } else if let value = try? container.decode(Double.self) {
            if let text = try ReceivedJSON.dateText(at: decoder.codingPath) {
                self = .string(text)
            } else {
                let exact = try? container.decode(Decimal.self)
                self = exact.map(Self.number) ?? .double(value)
            }
        } else if let value = try? container.decode([UntypedValue].self) {
            self = .array(value)
        } else {
            self = .object(try container.decode([String: UntypedValue].self))
        }
    }

    public func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        switch self {
        case .null: try container.encodeNil()
        case .boolean(let value): try container.encode(value)
        case .number(let value): try container.encode(value)
        case .double(let value): try container.encode(value)
        case .string(let value): try container.encode(value)
        case .array(let value): try container.encode(value)
        case .object(let value): try container.encode(value)
        }
    }
}
