import ApusBase
import ApusProtocol
import ApusTransport

/// The requests that a backup or the restore of an actor sends to a running node.
package protocol NodeClient: Sendable {
    static var responseTimeout: Duration { get }
    var location: NodeLocation { get }

    /// Returns a client for each cluster member that is up, or only this client for a single node.
    func members() async throws -> [Self]
    /// Sends an administrative request once, and returns the response body.
    func send<Output>(_ request: AdminRequest<Output>) async throws(OperatorFailure) -> [UInt8]
    /// Sends an administrative request once, and decodes the response.
    func fetch<Output: Decodable>(_ request: AdminRequest<Output>) async throws(OperatorFailure) -> Output
    /// Performs an operation once within `time`, or with retries if `time` is nil.
    func perform(
        _ operation: ActorRequest.Operation, on address: ActorAddress, key: String?,
        onceWithin time: Duration?
    ) async throws(OperatorFailure) -> [UInt8]
    func downloadDatabase(of address: ActorAddress) async throws(OperatorFailure) -> [UInt8]
    func decode<Value: Decodable>(_ type: Value.Type, from bytes: [UInt8]) throws(OperatorFailure) -> Value
}
