/// The token management operations under `/access`.
package enum AccessOperation: Hashable, Sendable {
    case list, create
    /// Revokes the token with this ID or name.
    case revoke(String)
}

/// The definitions of `AccessOperation`.
package enum AccessAPI {
    package static let list: AdminOperation<Void, TokenDocument.Page> = .init(
        "GET /access", access: .scope(.cluster)
    ) { _ in .access(.list) }

    package static let create: AdminOperation<TokenRequest, TokenDocument> = .init(
        "POST /access", access: .scope(.cluster), audit: "tokens create"
    ) { _ in .access(.create) }

    package static let revoke: AdminOperation<Void, DoneDocument> = .init(
        "DELETE /access/{name}", access: .scope(.cluster),
        audit: .init { "tokens revoke \(try $0.text("name"))" },
        parse: { .access(.revoke(try $0.text("name"))) })

    static let all: [AdminDefinition] = [list.definition, create.definition, revoke.definition]
}

/// The permissions of a new access token. A node also accepts one string in place of a list.
package struct TokenRequest: WireDocument {
    package var may: [String] = []
    package var name: String?
    package var kinds: [String]?
    package var keys: [String]?
    package var tasks: [String]?
    package var expiresInSeconds: Int?
    package var requestsPerSecond: Int?
    package init() {}
}
