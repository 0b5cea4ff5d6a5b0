/// The arguments in the URL of an administrative request.
package struct AdminArguments: Sendable {
    private let placeholders: [String: String]
    /// The percent-encoded query.
    let query: Substring
    /// The first value of each query parameter, decoded.
    let parameters: [String: String]

    package init(placeholders: [String: String], query: Substring, parameters: [String: String]) {
        self.placeholders = placeholders
        self.query = query
        self.parameters = parameters
    }

    /// Returns the value of a placeholder, still percent-encoded.
    func encoded(_ placeholder: String) -> Substring {
        assert(placeholders[placeholder] != nil, "the route must declare the placeholder")
        return placeholders[placeholder, default: ""][...]
    }

    /// Converts the percent-encoded value of a placeholder. If `read` returns `nil`, the path has no route.
    func value<Value>(_ placeholder: String, _ read: (Substring) -> Value?) throws(ActorError) -> Value {
        guard let value = read(encoded(placeholder)) else { throw .noRoute }
        return value
    }

    /// Returns the decoded value of a placeholder, which cannot be empty.
    func text(_ placeholder: String) throws(ActorError) -> String {
        try value(placeholder) { $0.percentDecoded?.nonEmpty }
    }

    func integer(_ parameter: String, in range: ClosedRange<UInt64>? = nil) throws(ActorError) -> UInt64? {
        try OperationArguments(.null, texts: parameters).integer(parameter, in: range)
    }

    /// Returns the `limit` parameter of a list.
    func limit(default count: UInt64) throws(ActorError) -> Int {
        Int(try integer("limit", in: 1...UInt64(ActorSearch.limitMax)) ?? count)
    }
}

extension ActorError {
    package static let noRoute: ActorError = ActorError(.routeNotFound, "no route matches this path")
}
