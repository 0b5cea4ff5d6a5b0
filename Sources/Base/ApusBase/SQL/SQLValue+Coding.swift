import Foundation

extension SQLValue {
    // Both coders can be shared, because they hold only configuration. Dates use the same format in JSON as
    // in columns, so SQLite's date functions work on both.
    private static let documentEncoder: JSONEncoder = {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        encoder.dateEncodingStrategy = .custom { date, encoder in
            guard let text = SQLDate.text(of: date) else { throw unstorableError(date) }
            var container = encoder.singleValueContainer()
            try container.encode(text)
        }
        return encoder
    }()
    private static let documentDecoder: JSONDecoder = {
        let decoder = JSONDecoder()
        decoder.dateDecodingStrategy = .custom { decoder in
            let container = try decoder.singleValueContainer()
            if let date = SQLDate.date(from: try container.decode(String.self)) { return date }
            throw DecodingError.dataCorruptedError(
                in: container, debugDescription: "the string is not a valid date")
        }
        return decoder
    }()

    /// Encodes a scalar as a native SQLite value, and anything else as JSON text.
    init<Value: Encodable>(encoding value: Value) throws { self = try Self.encode(value).stored }

    /// Encodes a value for SQLite. If the result is JSON, `document` is the original value without optionals
    /// and other wrappers.
    static func encode<Value: Encodable>(
        _ value: Value
    ) throws -> (stored: SQLValue, document: (any Encodable)?) {
        // Check common types first, because a protocol cast costs more than the rest of this function.
        if Value.self == Int.self, let number = value as? Int { return (.integer(Int64(number)), nil) }
        if Value.self == String.self, let text = value as? String { return (.text(text), nil) }
        if let scalar = value as? any SQLScalar {
            guard let stored = scalar.sqlValue else { throw unstorableError(value) }
            return (stored, nil)
        }
        let encoder = ScalarEncoder()
        do {
            try value.encode(to: encoder)
        } catch {
            if !encoder.isDocument {
                throw error
            }
        }
        guard encoder.isDocument else { return (encoder.value, encoder.document) }
        return (.text(String(decoding: try documentEncoder.encode(value), as: UTF8.self)), value)
    }

    static func decodeDocument<Value: Decodable>(_ type: Value.Type, from json: String) throws -> Value {
        try documentDecoder.decode(type, from: Data(json.utf8))
    }

    /// Decodes a column value as a scalar or, for a structured type, as JSON.
    func decode<Value: Decodable>(_ type: Value.Type, path: [any CodingKey]) throws -> Value {
        switch self {
        case .integer(let number) where type == Int.self:
            if let value = Int(number) as? Value { return value }
        case .text(let text) where type == String.self: if let value = text as? Value { return value }
        case .real(let number) where type == Double.self: if let value = number as? Value { return value }
        default: break
        }
        if let scalar = type as? any SQLScalar.Type {
            guard let value = scalar.init(self) as? Value else { throw mismatchError(type, path) }
            return value
        }
        let decoder = ScalarDecoder(self, path: path)
        do {
            return try Value(from: decoder)
        } catch {
            guard decoder.isDocument else { throw error }
            guard case .text(let text) = self else { throw mismatchError(type, path) }
            return try Self.decodeDocument(type, from: text)
        }
    }

    func mismatchError(_ type: any Any.Type, _ path: [any CodingKey]) -> DecodingError {
        let place = path.first.map { "the column \"\($0.stringValue)\"" } ?? "the column"
        var text = "\(place) contains \(typeName), which cannot be decoded as \(type)"
        if type == Date.self, let number = Double(self), let reason = SQLDate.ambiguity(ofUnixTime: number) {
            text += ": \(reason)"
        }
        return .typeMismatch(type, .init(codingPath: path, debugDescription: text))
    }

    static func unstorableError<Value>(_ value: Value) -> EncodingError {
        .invalidValue(value, .init(codingPath: [], debugDescription: "\(value) cannot be stored by SQLite"))
    }

    /// Formats an encoding or decoding error for users.
    package static func errorMessage(_ error: any Error) -> String {
        func text(_ description: String, _ path: [any CodingKey]) -> String {
            let path = path.map(\.stringValue).joined(separator: ".")
            return description + (path.isEmpty ? "" : " (at \(path))")
        }
        switch error {
        case DecodingError.typeMismatch(_, let context), DecodingError.valueNotFound(_, let context),
            DecodingError.keyNotFound(_, let context), DecodingError.dataCorrupted(let context):
            return text(context.debugDescription, context.codingPath)
        case EncodingError.invalidValue(_, let context):
            return text(context.debugDescription, context.codingPath)
        default: return "\(error)"
        }
    }
}
