/// The JSON description of an access token. `token` is the secret, and is present only in the response that
/// creates the token.
package struct TokenDocument: WireDocument {
    package var id: String = ""
    package var token: String?
    package var name: String = ""
    package var may: [String] = []
    package var kinds: [String] = []
    package var keys: [String] = []
    package var tasks: [String]?
    package var createdAt: Instant = .zero
    package var requestsPerSecond: Int?
    package var expiresAt: Instant?
    package init() {}

    package struct Page: WireDocument {
        package var tokens: [TokenDocument] = []
        package var revocations: [TokenDocument]?
        package init() {}
    }
}

/// An entry of the audit log.
package struct AuditDocument: WireDocument {
    package var at: Instant = .zero
    package var by: String = ""
    /// The client's address.
    package var from: String = ""
    package var command: String = ""
    package var actor: String?
    /// The operator's reason for calling an internal action.
    package var reason: String?
    package var result: String = ""
    package init() {}

    package struct Page: WireDocument {
        package var entries: [AuditDocument] = []
        package init() {}
    }
}
