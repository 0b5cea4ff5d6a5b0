/// The arguments of an operation, taken from the request's JSON input and its URL parameters.
///
/// All transports parse arguments through this type, so they report the same validation errors. A JSON `null`
/// is treated as a missing argument.
package final class OperationArguments {
    /// The JSON input, which is `null` if the request has none.
    package let document: Payload
    /// The path and query parameters. They take precedence over JSON members with the same name.
    package let urlValues: [String: String]
    private let acceptsQuotedValues: Bool
    private var cachedMembers: [String: Payload]?
    /// The members that the parser has requested. Nil unless the arguments belong to a management operation.
    var readNames: Set<String>?

    /// Creates arguments from JSON and the URL parameters in `texts`. If `acceptsQuotedValues` is true,
    /// integers in `document` may be written as strings.
    package init(_ document: Payload, texts: [String: String] = [:], acceptsQuotedValues: Bool = false) {
        self.document = document
        self.urlValues = texts
        self.acceptsQuotedValues = acceptsQuotedValues
    }

    package func members() throws(ActorError) -> [String: Payload] {
        if let cachedMembers { return cachedMembers }
        guard document != .null else { return [:] }
        do {
            cachedMembers = try document.allMembers()
        } catch {
            throw .validation("the request body is \(error)", field: "body")
        }
        return cachedMembers ?? [:]
    }

    /// Returns the JSON of a member, which can be `null`.
    package func member(_ name: String) throws(ActorError) -> Payload? {
        readNames?.insert(name)
        return try members()[name]
    }

    /// Converts the named argument with `read`, or returns `nil` if the argument is missing. If `read`
    /// returns `nil`, throws a validation error that describes the `expected` value.
    package func value<Value>(
        _ name: String, _ expected: String, _ read: (Payload) -> Value?
    ) throws(ActorError) -> Value? {
        let member = try member(name)
        guard let json = urlValues[name].map({ Payload(encoding: $0) }) ?? member, json != .null else {
            return nil
        }
        guard let value = read(json) else { throw .validation("\(name) must be \(expected)", field: name) }
        return value
    }

    /// Rejects an unknown member that resembles a known one, because it is probably a typo. Other unknown
    /// members are ignored. `corrections` maps commonly mistaken names to the correct ones.
    package func rejectTypos(of known: [String], corrections: [String: String]) throws(ActorError) {
        let names: Dictionary<String, Payload>.Keys = try members().keys
        // Skip the spelling check for large objects, which are unlikely to be typed by hand.
        guard names.count <= 20 else { return }
        for name in names.sorted() where !known.contains(name) {
            guard let near = corrections[name] ?? Spelling.nearest(to: name, among: known),
                !names.contains(near)
            else { continue }
            throw .validation("unknown member \"\(name)\"; did you mean \"\(near)\"?", field: name)
        }
    }

    package func string(_ name: String) throws(ActorError) -> String? {
        try value(name, "a string", \.string)
    }

    /// Reads a required, non-empty string argument. `subject`, such as "a blob", is used in the error
    /// message.
    package func name(_ name: String, of subject: String) throws(ActorError) -> String {
        if let text = try string(name), !text.isEmpty { return text }
        throw .validation("\"\(name)\" must be the name of \(subject)", field: name)
    }

    package func flag(_ name: String) throws(ActorError) -> Bool? {
        try value(name, "true or false") { $0.boolean ?? urlValues[name].flatMap { Bool($0) } }
    }

    package func integer(_ name: String, in range: ClosedRange<UInt64>? = nil) throws(ActorError) -> UInt64? {
        let bounds: String? = range.map { "between \($0.lowerBound) and \($0.upperBound)" }
        return try value(name, bounds ?? "an integer of at least 0") { json in
            let number =
                json.integer ?? (acceptsQuotedValues ? json.string : urlValues[name]).flatMap { UInt64($0) }
            return number.flatMap { range?.contains($0) == false ? nil : $0 }
        }
    }
}
