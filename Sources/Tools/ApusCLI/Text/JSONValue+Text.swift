import ApusBase
import ApusProtocol
import Foundation

extension JSONValue: CustomStringConvertible {
    /// The value on one line, with members sorted by name and control characters escaped.
    package var description: String {
        var json = JSONText(escaping: .terminal)
        write(to: &json)
        return String(decoding: json.bytes, as: UTF8.self)
    }

    private func write(to json: inout JSONText) {
        switch self {
        case .encoded(let bytes): ((try? JSONValue(bytes)) ?? .null).write(to: &json)
        case .null: json.raw("null")
        case .boolean(let value): json.raw(String(value))
        case .integer(let value): json.raw(String(value))
        case .number(let value): json.raw(String(value))
        case .large(let value): json.raw(value.description)
        case .string(let value): json.string(value)
        case .array(let values): json.array { for value in values { $0.element(value.write) } }
        case .object(let members):
            let sorted = members.sorted { $0.key < $1.key }
            json.object { for (name, value) in sorted { $0.member(name, value.write) } }
        }
    }
}
