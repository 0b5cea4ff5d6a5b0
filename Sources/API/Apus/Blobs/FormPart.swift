import ApusProtocol
import HTTPTypes

/// A field or a file of a `multipart/form-data` body (RFC 7578).
public struct FormPart: Hashable, Sendable {
    /// The name of the form field.
    public let name: String
    /// The name of the file, or `nil` if the part is not a file.
    public let fileName: String?
    /// The media type that the sender declared, if any.
    public let contentType: String?
    /// The content.
    public let bytes: [UInt8]

    /// The content as UTF-8 text.
    public var text: String { String(decoding: bytes, as: UTF8.self) }

    fileprivate init?(_ part: ArraySlice<UInt8>) {
        guard let gap = part.prefix(16 << 10).firstRange(of: Array("\r\n\r\n".utf8)) else { return nil }
        let lines = String(decoding: part[..<gap.lowerBound], as: UTF8.self)
            .replacing("\r\n ", with: " ").replacing("\r\n\t", with: " ").split { $0 == "\r\n" }
        func header(_ prefix: String) -> String? {
            lines.first { $0.lowercased().hasPrefix(prefix) }
                .map { String($0.dropFirst(prefix.count).drop(while: \.isWhitespace)) }
        }
        let parameters = Self.parameters(of: header("content-disposition:") ?? "")
        guard let name = parameters["name"] else { return nil }
        self.name = name
        // Prefer the RFC 8187 `filename*` parameter. In a plain `filename`, browsers and curl escape a
        // quotation mark as %22.
        let encoded = parameters["filename*"]?.split(
            separator: "'", maxSplits: 2, omittingEmptySubsequences: false)
        fileName = encoded?.last?.percentDecoded ?? parameters["filename"]?.replacing("%22", with: "\"")
        contentType = header("content-type:")
        bytes = Array(part[gap.upperBound...])
    }

    /// Returns the parameters of a header value by their lowercase names.
    fileprivate static func parameters(of value: String) -> [String: String] {
        var (parameters, rest) = ([String: String](), value.unicodeScalars[...])
        while !rest.isEmpty {
            var (name, text, isQuoted) = (nil as String?, "", false)
            while let scalar = rest.popFirst(), isQuoted || scalar != ";" {
                switch scalar {
                case "\"": isQuoted.toggle()
                case "\\" where isQuoted && (rest.first == "\"" || rest.first == "\\"):
                    text.unicodeScalars.append(rest.removeFirst())
                case "=" where name == nil: (name, text) = (text.lowercased(), "")
                default: if isQuoted || !scalar.properties.isWhitespace { text.unicodeScalars.append(scalar) }
                }
            }
            if let name { parameters[name] = text }
        }
        return parameters
    }
}

extension ActorHTTPRequest {
    /// Splits a `multipart/form-data` body into at most 1,000 fields and files.
    /// - Throws: `actor.validation_error` if the body has another type or is incomplete.
    public func formParts() throws -> [FormPart] {
        func invalid(_ problem: String) -> ActorError { .validation("the body \(problem)", field: "body") }
        guard let boundary = FormPart.parameters(of: headers[.contentType] ?? "")["boundary"] else {
            throw invalid("is not multipart/form-data: its Content-Type has no boundary")
        }
        let delimiter = Array("\r\n--\(boundary)".utf8)
        // The first delimiter can be at the very start of the body, without a preceding CRLF.
        var start =
            body.starts(with: delimiter.dropFirst(2))
            ? delimiter.count - 2 : endOffset(of: delimiter, from: 0)
        var parts: [FormPart] = []
        while let first = start {
            if body[first...].starts(with: "--".utf8) { return parts }
            guard parts.count < 1_000 else { throw invalid("has more than 1,000 parts") }
            start = endOffset(of: delimiter, from: first)
            guard let start else { break }
            guard let part = FormPart(body[first..<start - delimiter.count]) else {
                throw invalid("has a part without a name in its Content-Disposition")
            }
            parts.append(part)
        }
        throw invalid("ends before its closing boundary")
    }

    /// Returns the offset after the next delimiter. The search never backtracks, because a CR occurs only as
    /// the first byte of the delimiter.
    private func endOffset(of delimiter: [UInt8], from start: Int) -> Int? {
        var (offset, matched) = (start, 0)
        let (count, length) = (body.count, delimiter.count)
        while offset < count, matched < length {
            let byte = body[offset]
            matched = byte == 0x0D ? 1 : matched > 0 && byte == delimiter[matched] ? matched + 1 : 0
            offset += 1
        }
        return matched == length ? offset : nil
    }
}
