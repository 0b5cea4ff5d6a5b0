/// The input of a request, from its JSON and from the path and query of its URL.
///
/// Every transport reads its input through this type, so all report the same validation errors. A member that
/// is null counts as absent.
package final class OperationArguments {
    /// The JSON input, which is `null` if the request has none.
    package let document: Payload
    /// The values from the URL, which take precedence over members.
    package let urlValues: [String: String]
    private let acceptsQuotedValues: Bool
    private var cachedMembers: [String: Payload]?

    /// - Parameter acceptsQuotedValues: Whether numbers in `document` may be strings.
    package init(_ document: Payload, texts: [String: String] = [:], acceptsQuotedValues: Bool = false) {
        (self.document, self.urlValues, self.acceptsQuotedValues) = (document, texts, acceptsQuotedValues)
    }

    package func members() throws(ActorError) -> [String: Payload] {
        do { if cachedMembers == nil, document != .null { cachedMembers = try document.allMembers() } } catch
        {
            throw .validation("the request body is \(error)", field: "body")
        }
        return cachedMembers ?? [:]
    }

    /// Reads an optional argument. The error for a value that `read` rejects is "NAME must be `expected`".
    package func value<Value>(
        _ name: String, _ expected: String, _ read: (Payload) -> Value?
    ) throws(ActorError) -> Value? {
        let member = try members()[name]
        guard let json = urlValues[name].map({ Payload(encoding: $0) }) ?? member, json != .null else {
            return nil
        }
        guard let value = read(json) else { throw .validation("\(name) must be \(expected)", field: name) }
        return value
    }

    package func string(_ name: String) throws(ActorError) -> String? {
        try value(name, "a string", \.string)
    }

    /// Reads a required string that is not empty.
    package func name(_ name: String, of subject: String) throws(ActorError) -> String {
        if let text = try string(name), !text.isEmpty { return text }
        throw .validation("\"\(name)\" must be the name of \(subject)", field: name)
    }

    package func flag(_ name: String) throws(ActorError) -> Bool? {
        try value(name, "true or false") { $0.boolean ?? urlValues[name].flatMap { Bool($0) } }
    }

    package func integer(_ name: String, in range: ClosedRange<UInt64>? = nil) throws(ActorError) -> UInt64? {
        try value(name, range.map { "between \($0.lowerBound) and \($0.upperBound)" } ?? "an integer") {
            json in
            let number =
                json.integer ?? (acceptsQuotedValues ? json.string : urlValues[name]).flatMap { UInt64($0) }
            return number.flatMap { range?.contains($0) == false ? nil : $0 }
        }
    }
}
