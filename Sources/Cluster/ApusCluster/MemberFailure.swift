import ApusClusterCore
import ApusStorage

/// The reason why a member has stopped and its process must exit. The node can be restarted unless the
/// description states otherwise.
package enum MemberFailure: Error, Hashable, Sendable, CustomStringConvertible {
    /// The control plane rejects the identity that is stored on this node's disk.
    case refused(CommandRejection)
    /// A peer knows a later incarnation of this node. Contains the peer's message.
    case replaced(String)
    /// A peer is connected to another running process of this node (D30). Contains the peer's message.
    case alreadyRuns(String)
    /// A peer reports that this node was removed from the cluster. Contains the peer's message.
    case removed(String)
    /// The voters sent conflicting partition maps (I9).
    case contradiction(String)
    /// The Raft log cannot be written or is inconsistent (R14).
    case consensus(String)
    /// The journal or the state store cannot be written (R14).
    case store(StoreError)
    /// The incarnation cannot be written to the disk (R15).
    case identity(String)

    /// Whether an operator has removed the node, which is not a fault.
    package var isRemoval: Bool {
        guard case .removed = self else { return false }
        return true
    }

    package var description: String {
        switch self {
        case .refused(.staleIncarnation), .refused(.notUp):
            """
            the cluster declared this node down, or another process is using its data directory; make \
            sure that no other process is, then restart the node
            """
        case .refused(let refusal): "\(refusal)"
        case .replaced(let reason):
            """
            the cluster knows a later incarnation of this node (\(reason.prefix { $0 != ":" })): this \
            data directory is outdated, or a copy of it is in use elsewhere; stop any node that uses a \
            copy, then start this node with an empty data directory (--data) to rejoin
            """
        case .alreadyRuns(let reason):
            """
            this node is already running (\(reason.prefix { $0 != ":" })): this data directory is a copy \
            of a running node's directory; start this node with an empty data directory (--data) to join \
            as a new node
            """
        case .removed(let reason): reason
        case .contradiction(let reason):
            """
            the control plane's state conflicts with this node's state (\(reason)); check the voters' \
            disks before you restart this node
            """
        case .consensus(let reason):
            "the control plane's log failed (\(reason)); check the disk, then restart the node"
        case .store(let error): "\(error)"
        case .identity(let reason):
            """
            cannot record the new incarnation in the data directory (\(reason)); check the disk, then \
            restart the node
            """
        }
    }
}

/// An error thrown when a control plane proposal is neither confirmed nor rejected.
package enum ControlFailure: Error, Hashable, Sendable, CustomStringConvertible {
    /// The proposal was sent, and may or may not be applied.
    case unknownOutcome
    /// The member has stopped.
    case stopped

    package var description: String {
        switch self {
        case .unknownOutcome:
            """
            the request timed out and the change may have been applied; check `apus status` before you \
            retry
            """
        case .stopped: "this node has left the cluster's control plane; use another node"
        }
    }
}
