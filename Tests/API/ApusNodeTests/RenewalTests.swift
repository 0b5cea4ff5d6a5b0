import Apus
import ApusBase
import ApusClusterCore
import ApusMesh
import ApusProtocol
import ApusServer
import Foundation
import Logging
import TestSupport
import Testing

private struct EmptyRegistry: Registry {}

@Suite("Member certificates", .timeLimit(.minutes(3)))
struct RenewalTests {
    private let now = Timestamp(Date())
    private let nineYearsAgo = Timestamp(Date() - 9 * 365 * 86_400)

    private func start(_ directory: String) async throws -> MemberNode {
        try await MemberNode.start(
            EmptyRegistry(),
            configuration: NodeConfiguration(dataDirectory: directory, port: 0, stopTimeout: .seconds(1)),
            cluster: ClusterConfiguration(
                mesh: MeshAddress(host: "127.0.0.1", port: UInt16(try FreePorts.take()))),
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }, announce: { _ in },
            onFailure: { _ in })
    }

    @Test("A70: running members renew their certificates, and old and new ones trust each other")
    func membersRenewCertificates() async throws {
        struct Made: Decodable { var token: String }
        let place = NSTemporaryDirectory() + "apus-renewal-\(UUID())"
        try FileManager.default.createDirectory(atPath: place, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: place) }
        let first = try await start(place + "/1")
        let second = try await start(place + "/2")
        _ = try await first.administrator.perform(
            .initialize, Payload(#"{"partitions":4,"replicationFactor":2}"#))
        let made = try await first.administrator.perform(.createToken, Payload("{}"))
        let token = try JoinToken(text: JSONDecoder().decode(Made.self, from: Data(made.bytes)).token)
        let cluster = try await second.administrator.join("127.0.0.1:\(first.port)", with: token).cluster
        let authority = try ClusterAuthority(cluster: cluster, directory: place + "/1/cluster")
        for (number, node) in [(1, first), (2, second)] {
            let id = NodeID(rawValue: UInt64(number))
            try node.administrator.directory.replace(
                authority.credentials(for: id, at: nineYearsAgo, validFor: ClusterAuthority.validity))
        }
        for number in 1...2 {
            while try NodeCredentials(directory: "\(place)/\(number)/cluster").expiryWarning(at: now) != nil {
                try await Task.sleep(for: .milliseconds(50))
            }
            #expect(
                try NodeCredentials(directory: "\(place)/\(number)/cluster").identity.node.rawValue == number)
        }
        // After nine years, the certificate authority is also due for renewal.
        let later = now + .days(9 * 365)
        let key = try PrivateKey()
        let old = try NodeCredentials(directory: place + "/2/cluster")
        let issued = try #require(
            try first.administrator.directory.renewCertificate(
                of: old.identity.node, CertificateRequest(for: key), at: later))
        let new = try old.renewed(
            key: key, certificate: issued.certificate, authority: issued.authority, at: later)
        #expect(old.expiryWarning(at: later) != nil && new.expiryWarning(at: later + .days(6 * 365)) == nil)
        try new.certificate.check(issuedBy: authority.certificate, at: now)
        try old.certificate.check(issuedBy: issued.authority, at: later)
        await second.stop()
        await first.stop()
    }

    @Test("A70: a member rejects a certificate from another authority or for another node")
    func rejectsForeignCertificates() throws {
        let cluster = ClusterID(high: 1, low: 2)
        let me = NodeID(rawValue: 2)
        let key = try PrivateKey()
        let own = try ClusterAuthority(cluster: cluster, at: nineYearsAgo)
        let old = try own.credentials(for: me, at: nineYearsAgo)
        for (issuer, node) in [
            (try ClusterAuthority(cluster: cluster, at: now), me), (own, NodeID(rawValue: 3)),
        ] {
            let certificate = try issuer.issue(to: node, for: CertificateRequest(for: key), at: now)
            #expect(throws: CertificateError.self) {
                try old.renewed(key: key, certificate: certificate, authority: issuer.certificate, at: now)
            }
        }
    }
}
