import ApusBase
import ApusMesh
import ApusTransport
import NIOHTTP1

/// Sends a node's join request to a member, over HTTP or HTTPS.
package struct SeedHTTPCaller: SeedCaller {
    /// The maximum size of a join response, which contains two certificates and a list of addresses.
    static let responseBytesMax = 256 << 10

    private let caFile: String?

    /// Creates a caller that trusts the certificate authorities in `caFile`, or the system's if it is nil.
    package init(caFile: String? = nil) { self.caFile = caFile }

    package func post(_ body: [UInt8], to path: String, at seed: String) async throws -> SeedReply {
        guard let address = NodeAddress(seed) else {
            throw SetupError(
                "\"\(seed.redactedAsURL)\" is not a valid address; expected \(NodeAddress.acceptedForms)")
        }
        // Create a dialer for each attempt, so that a corrected CA file takes effect without a restart.
        let reply = try await NodeDialer(caFile: caFile).send(
            .POST, path, to: address, json: body, responseBytesMax: Self.responseBytesMax,
            timeout: .seconds(10)
        )
        return SeedReply(status: reply.status, body: reply.body)
    }
}
