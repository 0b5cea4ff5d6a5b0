import ApusBase
import ApusProtocol
import HTTPTypes

/// A field or a file of a form, which is URL-encoded or `multipart/form-data` (RFC 7578).
public struct FormPart: Hashable, Sendable {
    /// The name of the form field.
    public let name: String
    /// The name of the file, or `nil` if the part is not a file or its file input was left empty.
    public let fileName: String?
    /// The media type that the sender declared, if any.
    public let contentType: String?
    /// The content.
    public let bytes: [UInt8]
    /// The character set that the part or its form declares.
    fileprivate var charset: String?
    /// Whether the form declares a character set for each text field, but none for this part.
    fileprivate var isRaw: Bool = false
    fileprivate var textCheck: FormTextCheck.Reference = .init()
    /// The `Content-Transfer-Encoding` header, which RFC 7578 deprecates. ``bytes`` keeps this encoding.
    public private(set) var transferEncoding: String?

    /// The content as text, in the character set that the sender declared, or otherwise in UTF-8.
    ///
    /// Invalid bytes are replaced with U+FFFD. If a handler reads an invalid text field or an encoded part,
    /// its later turns and calls throw, and its request fails with status 400. To handle that error yourself,
    /// use ``validatedText()``.
    public var text: String {
        if !isBinary { textCheck.value?.noteRead(of: self) }
        return validText ?? String(decoding: bytes, as: UTF8.self)
    }

    var validText: String? { Charset.decode(bytes, as: charset) }

    /// Returns the content as text, in the character set that the sender declared, or otherwise in UTF-8.
    /// - Throws: `actor.validation_error` if the content is invalid in that character set, or has a transfer
    ///   encoding such as base64.
    public func validatedText() throws -> String {
        let subject: String = "the body has a field \"\(name.prefix(64))\" that"
        if let transferEncoding, isEncoded {
            throw ActorError.validation(
                "\(subject) has the unsupported Content-Transfer-Encoding \(transferEncoding.prefix(40))",
                field: "body")
        }
        if let validText { return validText }
        throw ActorError.validation(
            "\(subject) cannot be decoded as \(charset?.prefix(40) ?? "UTF-8"); declare its charset",
            field: "body")
    }

    private var isEncoded: Bool {
        switch transferEncoding?.lowercased() {
        case nil, "7bit", "8bit", "binary": false
        case "quoted-printable": bytes.contains(UInt8(ascii: "="))
        default: true
        }
    }

    /// Whether the field is meant as bytes. Python's `requests` sends binary data without a type.
    fileprivate var isBinary: Bool {
        if isRaw { return true }
        guard !isEncoded else { return false }
        if fileName != nil { return true }
        if let contentType { return !contentType.lowercased().hasPrefix("text/") }
        return charset == nil && bytes.contains { $0 < 0x09 }
    }

    /// Splits a query string or a URL-encoded form into fields. As in browsers, a percent sign that does not
    /// start an escape is kept.
    static func fields(of text: [UInt8], charset: String? = nil) -> [FormPart] {
        text.split(separator: UInt8(ascii: "&"), maxSplits: fieldsMax).map { pair in
            let name: ArraySlice<UInt8> = pair.prefix { $0 != UInt8(ascii: "=") }
            let plain: [UInt8] = unescaped(name)
            return FormPart(
                name: Charset.decode(plain, as: charset) ?? String(decoding: plain, as: UTF8.self),
                bytes: unescaped(pair.dropFirst(name.count + 1)))
        }
    }

    fileprivate static let fieldsMax: Int = 10_000

    private static func unescaped(_ text: ArraySlice<UInt8>, plus: UInt8 = 0x20) -> [UInt8] {
        var bytes: [UInt8] = []
        var rest: ArraySlice<UInt8> = text
        func digit(_ offset: Int) -> Int? {
            Character(Unicode.Scalar(rest[rest.startIndex + offset])).hexDigitValue
        }
        while let byte = rest.popFirst() {
            if byte == UInt8(ascii: "%"), rest.count >= 2, let high = digit(0), let low = digit(1) {
                bytes.append(UInt8(high << 4 | low))
                rest.removeFirst(2)
            } else {
                bytes.append(byte == UInt8(ascii: "+") ? plus : byte)
            }
        }
        return bytes
    }

    /// Gives each field without a character set the one that its form declares: in SendGrid's `charsets`
    /// field, in the form's `Content-Type`, or in the `_charset_` field of browsers.
    fileprivate static func applyingCharsets(to parts: [FormPart], declared: String?) -> [FormPart] {
        let byField: [String: Payload]? = parts.first { $0.name == "charsets" }.flatMap {
            Payload($0.bytes).members
        }
        let common: String? = declared ?? parts.first { $0.name == "_charset_" }?.text
        return parts.map { part in
            var part = part
            if part.fileName == nil { part.charset = part.charset ?? byField?[part.name]?.string ?? common }
            return part
        }
    }

    private init(name: String, bytes: [UInt8]) {
        self.name = name
        self.bytes = bytes
        fileName = nil
        contentType = nil
    }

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
        let extended: String? = encoded?.last.flatMap {
            let bytes: [UInt8] = Self.unescaped(Array($0.utf8)[...], plus: UInt8(ascii: "+"))
            return Charset.decode(bytes, as: encoded?.first.map(String.init))
        }
        let declaredName: String? = extended ?? parameters["filename"]?.replacing("%22", with: "\"")
        let isEmptyInput: Bool = declaredName == "" && gap.upperBound == part.endIndex
        fileName = isEmptyInput ? nil : declaredName
        contentType = header("content-type:")
        charset = Self.parameters(of: contentType ?? "")["charset"]
        transferEncoding = header("content-transfer-encoding:")?.filter { !$0.isWhitespace }
        bytes = Array(part[gap.upperBound...])
    }

    /// Returns the parameters of a header value by their lowercase names.
    fileprivate static func parameters(of value: String) -> [String: String] {
        var parameters = [String: String]()
        var rest = value.unicodeScalars[...]
        while !rest.isEmpty {
            var name = nil as String?
            var text = ""
            var isQuoted = false
            while let scalar = rest.popFirst(), isQuoted || scalar != ";" {
                switch scalar {
                case "\"": isQuoted.toggle()
                case "\\" where isQuoted && (rest.first == "\"" || rest.first == "\\"):
                    text.unicodeScalars.append(rest.removeFirst())
                case "=" where name == nil:
                    name = text.lowercased()
                    text = ""
                default: if isQuoted || !scalar.properties.isWhitespace { text.unicodeScalars.append(scalar) }
                }
            }
            if let name { parameters[name] = text }
        }
        return parameters
    }
}

extension ActorHTTPRequest {
    /// Returns the fields and files of a form, which can be URL-encoded or `multipart/form-data`.
    /// - Throws: `actor.validation_error` if the body has another type or is incomplete, or if it has more
    ///   than 1,000 parts or 10,000 URL-encoded fields.
    public func formParts() throws -> [FormPart] {
        guard isForm else { throw invalid("is not a URL-encoded form or multipart/form-data") }
        var parts: [FormPart] = try uncheckedFormParts()
        for index in parts.indices { parts[index].textCheck.value = formTextCheck }
        // SendGrid declares a character set for each text field. The others, such as a raw mail, are bytes.
        if parts.contains(where: { $0.name == "charsets" && Payload($0.bytes).members != nil }) {
            for index in parts.indices { parts[index].isRaw = parts[index].charset == nil }
        }
        return parts
    }

    /// Returns the names and texts of the parts that are not files. Throws if a text would be garbled.
    func formFields() throws -> [(String, String)] {
        let parts: [FormPart] = try formParts().filter { $0.fileName == nil }
        return try parts.map { ($0.name, $0.isBinary ? $0.text : try $0.validatedText()) }
    }

    /// Parses the body as a form, and returns the text of the first field with the given name.
    ///
    /// The result is also `nil` if the form or the field is malformed. To reject such a request instead, use
    /// ``FormPart/validatedText()``.
    public func form(_ name: String) -> String? {
        (try? uncheckedFormParts())?.first { $0.name == name }.flatMap { try? $0.validatedText() }
    }

    private var isMultipart: Bool { headers[.contentType]?.lowercased().hasPrefix("multipart/") == true }

    /// Whether the body is a form. The content is checked too, because curl labels JSON as a form by default.
    var isForm: Bool {
        isMultipart
            || headers[.contentType]?.lowercased().hasPrefix("application/x-www-form-urlencoded") == true
                && !"{[\"".utf8.contains(UserText.removingUTF8Mark(body).first { $0 > 0x20 } ?? 0)
    }

    private func invalid(_ problem: String) -> ActorError {
        .validation("the body \(problem)", field: "body")
    }

    private func uncheckedFormParts() throws -> [FormPart] {
        let parameters: [String: String] = FormPart.parameters(of: headers[.contentType] ?? "")
        let parts: [FormPart] =
            isMultipart
            ? try multipartParts(boundary: parameters["boundary"])
            : FormPart.fields(of: UserText.removingUTF8Mark(body), charset: parameters["charset"])
        guard parts.count <= FormPart.fieldsMax else { throw invalid("has more than 10,000 fields") }
        return FormPart.applyingCharsets(to: parts, declared: parameters["charset"])
    }

    private func multipartParts(boundary: String?) throws -> [FormPart] {
        guard let boundary else {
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
        var offset = start
        var matched = 0
        let count = body.count
        let length = delimiter.count
        while offset < count, matched < length {
            let byte = body[offset]
            if byte == 0x0D {
                matched = 1
            } else if matched > 0, byte == delimiter[matched] {
                matched += 1
            } else {
                matched = 0
            }
            offset += 1
        }
        return matched == length ? offset : nil
    }
}
