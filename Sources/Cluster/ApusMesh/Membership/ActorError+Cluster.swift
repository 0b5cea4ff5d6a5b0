import ApusProtocol

/// The errors that the `/cluster` endpoints return.
extension ActorError {
    static func notAdmitted(_ sentence: String) -> ActorError {
        ActorError(.notAdmitted, sentence)
    }

    static func commandRejected(_ sentence: String) -> ActorError {
        ActorError(.clusterCommandRefused, sentence)
    }

    static func invalidCommand(_ sentence: String) -> ActorError {
        ActorError(.invalidClusterCommand, sentence)
    }

    /// A local failure, such as a disk error.
    static func clusterInternal(_ sentence: String) -> ActorError {
        ActorError(.clusterUnavailable, sentence)
    }

    static let noMap = ActorError(
        .clusterUnavailable,
        """
        this node has not reached the control plane yet; wait or use another node, and if this persists, \
        check that a majority of the voters is running
        """)

    /// The control plane did not respond. Retrying is safe, because every command is conditional or
    /// idempotent.
    static let unknownOutcome = ActorError(
        .clusterUnavailable,
        """
        the control plane did not respond, so the command may or may not have been applied; check `apus \
        status` before you retry
        """)

    init(_ error: MembershipError) {
        switch error {
        case .member: self = ActorError(.alreadyMember, "\(error)")
        case .invalid: self = .invalidCommand("\(error)")
        case .refused, .certificate, .joinedOlderCluster: self = .notAdmitted("\(error)")
        case .seed, .unavailable, .busy: self = .clusterInternal("\(error)")
        default: self = ActorError(.clusterCommandFailed, "\(error)")
        }
    }
}
