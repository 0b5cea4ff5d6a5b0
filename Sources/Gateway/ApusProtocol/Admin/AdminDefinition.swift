/// The route, access rule and auditing of an administrative operation. `AdminOperation` creates it.
package struct AdminDefinition: Sendable {
    package enum Access: Hashable, Sendable {
        /// The token and the `Host` header are not checked. The handler must protect sensitive data.
        case open
        /// Any valid token is accepted, without a check of its rate limit.
        case authenticated
        /// The token needs the scope for all actors.
        case scope(AccessScopes)
    }

    /// The maximum size of the request body.
    package enum BodyLimit: Sendable {
        case configured
        /// The configured limit or this size, whichever is smaller.
        case capped(bytes: Int)
        /// This size, even if the configured limit is smaller.
        case fixed(bytes: Int)
    }

    /// The ways in which an operation differs from an ordinary JSON request.
    package struct Options: Sendable {
        package var bodyLimit: BodyLimit = .configured
        /// Whether a body that is not JSON is rejected. Otherwise, the body is ignored.
        package var readsBody: Bool = true
        /// Whether a request counts as client traffic, which delays a graceful shutdown.
        package var isTraffic: Bool = true
        /// Whether a `GET` route also serves `HEAD`.
        package var allowsHead: Bool = true
        /// The media type of a response that is not JSON.
        package var contentType: String?
    }

    /// The operation's entry in the audit log. An audited operation also checks its unread input (A81).
    package struct Audit: Sendable, ExpressibleByStringLiteral {
        /// Returns the command's name in the log.
        package let command: @Sendable (AdminArguments) throws -> String
        /// The result in the log if the request succeeds.
        package var outcome: String = "done"
    }

    package let route: AdminRoute
    package let access: Access
    package let audit: Audit?
    package let options: Options
    /// Returns the members of the body that the handler reads, or `nil` if the body can be any JSON value.
    package let memberNames: @Sendable () -> [String]?
    /// Validates the URL's arguments, or throws an `ActorError`.
    package let parse: @Sendable (AdminArguments) throws -> AdminAction

    package static let all: [AdminDefinition] =
        NodeAPI.all + ClusterAPI.all + AccessAPI.all + BackupAPI.all + LimitAPI.all + [
            HoldAPI.release.definition
        ]

    /// Returns the names that a change ignores in a request, or throws if it must not ignore one (A81).
    package func ignoredNames(
        of command: String, body: Payload, query: Substring
    ) throws(ActorError) -> [String] {
        let names: [String]? = memberNames()
        let isOpaque: Bool = names == nil && body.members == nil
        let input = UnreadInput(of: command, reading: names ?? [])
        return try input.ignoredNames(body: isOpaque ? .null : body, query: query)
    }
}

extension AdminDefinition.Audit {
    package init(stringLiteral name: String) {
        self.init { _ in name }
    }
}

/// A parsed administrative request, by the service that performs it.
package enum AdminAction: Hashable, Sendable {
    case node(NodeOperation)
    case cluster(ClusterOperation)
    case access(AccessOperation)
    case backup(BackupOperation)
    case limits(LimitOperation)
    case releaseHold
}
