extension ActorError {
    /// A typed error code, which you can match in a `catch` clause instead of comparing strings.
    ///
    /// ```swift
    /// do { try await order.send(\.approval, true) } catch ActorError.Code.queueFull { … }
    /// ```
    public struct Code: Hashable, Sendable, CustomStringConvertible {
        /// Whether the same request can succeed when it is sent again.
        package enum Retry: Hashable, Sendable {
            case never
            /// A retry can succeed after the application makes progress, for example by draining a queue.
            case later
            /// A retry can succeed after a failover, a restart or a short delay. Clients retry automatically.
            case shortly
            /// A retry can succeed after the given delay, which is sent in the `Retry-After` header.
            case after(seconds: Int)
        }

        /// The subsystem that reports the error, or `user` for an error from an actor's code.
        public let group: String
        /// The code's name within its group, such as `not_found`.
        public let name: String
        /// The HTTP status of a response with this error.
        public let httpStatus: Int
        /// Advice on how to resolve the error, or `nil` if the code is not a built-in code.
        public let remedy: String?
        package let retry: Retry

        /// Creates a code for an error that your actor throws. If the group and name match a built-in code,
        /// the result is that code.
        public init(_ name: String, group: String = "user") {
            self = Self.byName["\(group).\(name)"] ?? Self(unlisted: name, group: group)
        }

        init(_ fullName: String, _ httpStatus: Int, retry: Retry = .never, _ remedy: String) {
            let parts = fullName.split(separator: ".").map(String.init)
            group = parts[0]
            name = parts[1]
            self.httpStatus = httpStatus
            self.retry = retry
            self.remedy = remedy
        }

        /// Creates a code that is not in the catalogue, such as one from user code or a newer release.
        private init(unlisted name: String, group: String) {
            let statuses = [
                "user": 422, "node": 503, "internal": 500, "access": 409, "backup": 409, "cluster": 409,
            ]
            self.group = group
            self.name = name
            remedy = nil
            httpStatus = statuses[group] ?? 400
            retry = group == "node" ? .shortly : .never
        }

        private static let byName = Dictionary(all.map { ($0.description, $0) }) { first, _ in first }

        /// Whether the same request can succeed later, without a change to the request or the deployment.
        public var isRetryable: Bool { retry != .never }

        /// The group and the name, such as `actor.not_found`.
        public var description: String { "\(group).\(name)" }
    }

    /// Creates an error with a typed code.
    public init(_ code: Code, _ message: String, metadata: [String: String] = [:]) {
        self.init(code.name, message, group: code.group, metadata: metadata)
    }

    /// Returns whether the error has this code.
    public func `is`(_ code: Code) -> Bool { group == code.group && self.code == code.name }

    /// The error's group and code as a `Code` value.
    public var typedCode: Code { Code(code, group: group) }

    /// The HTTP status code of a response with this error (RFC 9110).
    public var httpStatus: Int { typedCode.httpStatus }

    /// The number of seconds to wait before retrying, or `nil` if the error does not specify a delay.
    public var retryAfterSeconds: Int? {
        guard case .after(let seconds) = typedCode.retry else { return nil }
        return seconds
    }

    /// Whether the error is transient, so that a retry can succeed after a failover, a restart or a pause.
    package var isTransient: Bool { ![.never, .later].contains(typedCode.retry) }
}

/// An error that may carry an `ActorError`.
package protocol ActorErrorWrapper: Error {
    var wrappedError: ActorError? { get }
}
