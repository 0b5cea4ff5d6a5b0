import ApusProtocol

/// Error messages for values that do not match their type (A15).
extension PayloadCoding {
    /// Decodes an input.
    /// - Throws: `actor.validation_error`, with the field, the expected type and the actual value.
    package static func decodeInput<Value: Decodable>(
        _ type: Value.Type, from bytes: [UInt8], origin: InputOrigin = .client
    ) throws(ActorError) -> Value {
        func decode(_ json: [UInt8]) throws -> Value {
            try NumberText.accepting(for: type, in: json) {
                try decodeWithPaths(type, from: json, isInput: true)
            }
        }
        // The most common inputs skip the cost of the check.
        let hasNoDates: Bool = type == Int.self || type == String.self || type == NoInput.self
        do {
            if origin == .stored || hasNoDates { return try decode(bytes) }
            return try BareDates.rejecting(in: bytes, decode)
        } catch {
            throw validationError(error, in: bytes)
        }
    }

    /// Decodes JSON from a third-party service. Throws the same errors as `decodeInput`.
    static func decodeForeign<Value: Decodable>(
        _ type: Value.Type, from bytes: [UInt8]
    ) throws(ActorError) -> Value {
        do {
            return try decode(type, from: bytes, using: ForeignJSON.decoder)
        } catch {
            throw validationError(error, in: bytes)
        }
    }

    /// Returns a readable description of a decoding error.
    package static func explain(_ error: any Error) -> String {
        (error as? DecodingError).map { validationError($0, in: []).message } ?? "\(error)"
    }

    private static func validationError(_ error: any Error, in json: [UInt8]) -> ActorError {
        guard let error = error as? DecodingError else { return .rejectedByDecoder() }
        switch error {
        case .keyNotFound(let key, let context):
            let name = fieldPath(context.codingPath + [key])
            let near = misspellingHint(of: key.stringValue, at: context.codingPath, in: json)
            return .validation("the field \"\(name)\" is missing" + near, field: name)
        case .typeMismatch(let type, let context), .valueNotFound(let type, let context):
            let name = fieldPath(context.codingPath)
            let found = value(at: context.codingPath, in: json)
            let came = found.map { ", not \(shortened($0))" } ?? ""
            return .validation(
                "\(fieldDescription(name)) must be \(expectedTypeDescription(for: type, found))\(came)",
                field: name)
        case .dataCorrupted(let context):
            let name = fieldPath(context.codingPath)
            let message = "\(fieldDescription(name)) cannot be decoded: \(context.debugDescription)"
            // An unknown enum case is a type mismatch. The standard library reports it as corrupted data,
            // and only its description distinguishes it.
            let isUnknownCase = context.debugDescription.hasPrefix("Cannot initialize")
            if isUnknownCase { return .validation(message, field: name) }
            return .rejectedByDecoder(message, field: name)
        @unknown default:
            return .rejectedByDecoder()
        }
    }

    private static func fieldPath(_ path: [any CodingKey]) -> String {
        path.map { $0.intValue.map { "[\($0)]" } ?? $0.stringValue }.joined(separator: ".")
    }

    private static func fieldDescription(_ field: String) -> String {
        field.isEmpty ? "the value" : "the field \"\(field)\""
    }

    /// Describes the JSON that a type expects, such as "a string".
    private static func expectedTypeDescription(for type: any Any.Type, _ found: String?) -> String {
        if let type = type as? any FixedWidthInteger.Type {
            // An integer that failed to decode must be out of range, so report the valid range.
            let isWhole = found.map { $0.utf8.allSatisfy { 0x30...0x39 ~= $0 || $0 == 0x2D } } ?? false
            return isWhole ? rangeDescription(of: type) : "an integer"
        }
        let name = "\(type)"
        if type is any BinaryFloatingPoint.Type || name == "Decimal" {
            let quotedDigits = found.flatMap { NumberText.plainDigits($0.filter { $0 != "\"" }) }
            if found?.first == "\"", quotedDigits != nil { return "a number that a \(name) can hold" }
            let isNumber = found.flatMap { Double($0) } != nil
            return isNumber ? "a number that is neither too large nor too small for a \(name)" : "a number"
        }
        return switch name {
        case "String": "a string"
        case "Bool": "true or false"
        case _ where name.hasPrefix("Array"): "an array"
        case _ where name.hasPrefix("Dictionary"): "an object"
        default: "a \(name)"
        }
    }

    private static func rangeDescription<Number: FixedWidthInteger>(of type: Number.Type) -> String {
        "an integer from \(Number.min) to \(Number.max)"
    }

    private static func shortened(_ json: String) -> String {
        json.count > 40 ? "\(json.prefix(40))…" : json
    }

    /// Returns the JSON at a coding path, or nil if there is none.
    private static func value(at path: [any CodingKey], in json: [UInt8]) -> String? {
        guard let place = byteRange(path, in: json) else { return nil }
        return JSONSlice(place: place).payload(in: json.span).text
    }

    private static func byteRange(_ path: [any CodingKey], in json: [UInt8]) -> Range<Int>? {
        guard var place = try? JSONScanner.validate(json.span) else { return nil }
        for key in path {
            if let index = key.intValue {
                guard json[place.lowerBound] == UInt8(ascii: "["),
                    let elements = try? JSONScanner.elements(json.span, in: place),
                    elements.indices.contains(index)
                else { return nil }
                place = elements[index]
            } else {
                let object = json.span.extracting(place)
                guard let member = (try? JSONSlice.members(of: object))?[key.stringValue] else { return nil }
                let start = place.lowerBound
                place = (start + member.range.lowerBound)..<(start + member.range.upperBound)
            }
        }
        return place
    }

    /// Returns a hint if the object has a member whose name resembles the missing one.
    private static func misspellingHint(of name: String, at path: [any CodingKey], in json: [UInt8]) -> String
    {
        guard let place = byteRange(path, in: json), json[place.lowerBound] == UInt8(ascii: "{"),
            let members = try? JSONSlice.members(of: json.span.extracting(place)),
            let near = Spelling.nearest(to: name, among: members.keys.sorted())
        else { return "" }
        return "; is \"\(near)\" a misspelling?"
    }
}

extension ActorError {
    private static let decoderRejection: String = "rejected_by_decoder"

    /// Returns the validation error for a value that has the expected JSON type, but invalid content.
    fileprivate static func rejectedByDecoder(
        _ message: String = "the value cannot be decoded", field: String = ""
    ) -> ActorError {
        var error = validation(message, field: field)
        error.metadata["reason"] = decoderRejection
        return error
    }

    /// Whether this error from `PayloadCoding.decodeInput` means that the value was encoded from a different
    /// type. It is false if a custom decoder rejected the value, because a deploy would not fix that.
    package var isTypeMismatch: Bool {
        typedCode == .validationFailed && metadata["reason"] != Self.decoderRejection
    }
}
