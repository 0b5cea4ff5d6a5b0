import ApusBase
import ApusProtocol
import Foundation

extension JSONValue: CustomStringConvertible {
    /// The value on one line, with members sorted by name and control characters escaped.
    package var description: String {
        switch self {
        case .encoded(let bytes): return ((try? JSONValue(bytes)) ?? .null).description
        case .null, .boolean, .integer, .number: return Payload(encoding: self).text
        case .large(let value): return value.description
        case .string(let value):
            var bytes: [UInt8] = []
            JSONWriter.append(string: value, escaping: .terminal, to: &bytes)
            return Payload(bytes).text
        case .array(let values): return "[\(values.map(\.description).joined(separator: ","))]"
        case .object(let members):
            let sorted = members.sorted { $0.key < $1.key }.map { "\(JSONValue.string($0)):\($1)" }
            return "{\(sorted.joined(separator: ","))}"
        }
    }
}
