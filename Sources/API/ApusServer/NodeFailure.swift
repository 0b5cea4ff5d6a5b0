import ApusCluster
import ApusClusterCore
import ApusMesh
import ApusStorage

/// A fatal error after which the node's process must exit.
package enum NodeFailure: Error, Sendable, CustomStringConvertible {
    case member(MemberFailure)
    case membership(MembershipError)
    case damaged(StoreRepair.Refusal)
    case other(String)

    init(_ error: any Error) {
        switch error {
        case let error as MemberFailure: self = .member(error)
        case let error as MembershipError: self = .membership(error)
        case let error as StoreError: self = .member(.store(error))
        case let error as StoreRepair.Refusal: self = .damaged(error)
        default: self = .other("\(error)")
        }
    }

    package var description: String {
        switch self {
        case .member(let failure): "\(failure)"
        case .membership(let error): "\(error)"
        case .damaged(let refusal): "\(refusal)"
        case .other(let reason): reason
        }
    }

    package var isRemoval: Bool {
        guard case .member(let failure) = self else { return false }
        return failure.isRemoval
    }

    package var exitCode: Int32 {
        switch self {
        // EX_IOERR: an operator must check the disk.
        case .member(.store), .member(.consensus), .member(.identity), .damaged: 74
        // EX_TEMPFAIL: the cluster no longer accepts this process, but the node can rejoin after a restart.
        case .member(.refused(.staleIncarnation)), .member(.refused(.notUp)): 75
        default: 1
        }
    }
}
