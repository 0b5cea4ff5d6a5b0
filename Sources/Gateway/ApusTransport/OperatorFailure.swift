import ApusProtocol

/// An error that ends a command or a backup, with a message and an exit code.
package enum OperatorFailure: Error, Sendable, CustomStringConvertible {
    case unreachable(NodeLocation, HTTPFailure)
    /// The TLS settings or the node's certificate are unusable.
    case tls(NodeLocation, String)
    /// The node rejected the request.
    case refused(ActorError)
    /// The response is not from an Apus node.
    case foreign(NodeLocation, String)
    /// Any other failure, with its message.
    case ended(String)

    package var description: String {
        switch self {
        case .unreachable(let node, .unreachable(let reason)):
            """
            cannot connect to \(node) (\(reason)); start a node, or specify another one with --node URL \
            or APUS_NODE
            """
        case .tls(let node, let problem):
            "cannot connect to \(node): \(problem); check the URL, and --ca-file FILE or APUS_CA_FILE"
        case .unreachable(let node, .brokenOff(let reason)) where !node.address.isSecure:
            """
            the node at \(node) did not respond: \(HTTPFailure.brokenOff(reason)); if this port uses TLS, \
            specify https://\(node.address.authority)
            """
        case .unreachable(let node, let failure): "the node at \(node) did not respond: \(failure)"
        case .ended(let sentence): sentence
        case .refused(let error):
            error.is(.unauthenticated)
                ? error.message.split(separator: ":")[0]
                    + "; provide a token with --access-token-file FILE or APUS_ACCESS_TOKEN"
                : error.metadata["known"].map { "\(error.message); expected one of: \($0)" } ?? error.message
        case .foreign(let node, let detail): "the server at \(node) is not an Apus node: \(detail)"
        }
    }

    /// Whether the failure is transient, so that a retry can succeed.
    package var isTransient: Bool {
        switch self {
        case .unreachable: true
        case .refused(let error): error.isTransient
        case .foreign, .ended, .tls: false
        }
    }

    /// The exit code, as documented by `--help`.
    package var exitCode: Int32 {
        switch self {
        case .refused, .ended: 1
        case .unreachable, .foreign, .tls: 69
        }
    }
}
