import ApusProtocol
import ApusStorage

extension ActorError {
    /// The error for a transient failure to read the state store. The request had no effect, so clients,
    /// `Inbox` and `StoredCalls` retry it.
    static let storeUnavailable = ActorError(
        .nodeOverloaded, "the node cannot read its storage at the moment; try again later")

    /// The error for a request that the host could not perform because of `cause`.
    static func hostFailure(_ cause: any Error) -> ActorError {
        (cause as? StoreError)?.isTransient == true ? .storeUnavailable : .internalError
    }
}
