import ApusActorCore
import ApusBase
import ApusProtocol

/// A client's request about its own connection.
struct ConnectionCall {
    let request: ShardRequest
    let input: ConnectionInput
    let key: ConnectionKey
    /// The position after which a `connect` resumes; nil if the client has received no value yet.
    let position: String?
    /// The digest that a connection of this caller stores.
    let claimsDigest: [UInt8]?

    var claims: Claims? { request.request.context?.claims }

    init(_ use: ConnectionRequest, _ request: ShardRequest, version: FormatVersion) throws(ActorError) {
        let context = request.request.context
        let stream = request.request.stream
        guard let session = context?.connection else { throw .connectionNeedsSession }
        guard stream != nil || use.command != .connect else { throw .streamRequired }
        self.request = request
        input = try ConnectionInput(use.document)
        key = ConnectionKey(id: session, number: input.number, subject: context?.subject)
        claimsDigest = version.supports(.connectionClaims) ? context?.claims?.digest : nil
        // Attach an empty handler to obtain the stream's resume position. `ConnectionGroup` installs the real
        // handler later.
        position = stream?.attach { _ in }.position
    }

    /// Returns the open connection unless it belongs to other claims than the caller's (A235).
    func resumableRecord(in table: ConnectionTable) -> ConnectionRecord? {
        table[key].flatMap { $0.isUsable(with: claims) ? $0 : nil }
    }
}
