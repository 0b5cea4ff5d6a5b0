import Apus
import ApusBase
import ApusClusterCore
import ApusGateway
import ApusProtocol
import ApusServer
import Foundation
import Logging
import NIOCore
import Testing

@testable import ApusNode

private struct Lamp: DurableActor {}
private struct Lamps: Registry { let lamp = Lamp() }

private struct UnusedCertificate: ListenerCertificate {
    let expiry: Double = 0

    func secure(_ channel: any Channel, within limit: Duration) {}
    func renew(_ logger: Logger) {}
}

@Suite("Access that no setting names", .timeLimit(.minutes(2))) struct AccessSettingTests {
    private let directory: String = NSTemporaryDirectory() + "apus-\(UUID())"
    private let logger: Logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }

    private func mayListen(_ address: String, _ environment: [String: String] = [:]) async throws -> Bool {
        let options = try NodeOptions.parse(["--listen", address], environment)
        let node = try await options.loadConfiguration(logger: logger)
        return (try? node.gateway.checkListeners(host: node.host, port: node.port)) != nil
    }

    /// Checks that `start` fails with an error that contains `hint`, before it creates the data directory.
    private func expectRefusal(_ hint: String, of start: () async throws -> Void) async {
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let error = await #expect(throws: SetupError.self) { try await start() }
        #expect(error?.description.contains(hint) == true)
        #expect(!FileManager.default.fileExists(atPath: directory))
    }

    @Test(
        "A loopback listener needs no setting",
        arguments: ["127.0.0.1:0", "127.8.0.2:0", "localhost:0", "[::1]:0", "[0:0:0:0:0:0:0:1]:0"])
    func loopbackNeedsNoSetting(address: String) async throws { #expect(try await mayListen(address)) }

    @Test(
        "A236: a listener beyond loopback needs a token, --anonymous or --open",
        arguments: ["0.0.0.0:0", "0:0", "[::]:0", "[::ffff:0.0.0.0]:0"])
    func otherListenersNeedSetting(address: String) async throws {
        #expect(try await !mayListen(address))
        #expect(try await !mayListen(address, ["APUS_ANONYMOUS": "0", "APUS_ALLOW_HOST": "*"]))
        #expect(try await mayListen(address, ["APUS_ANONYMOUS": "1"]))
        #expect(try await mayListen(address, ["APUS_OPEN": "1"]))
        #expect(try await mayListen(address, ["APUS_OPERATOR_TOKEN": "the-token-of-the-operator"]))
    }

    @Test("--anonymous does not accept operator commands from other machines")
    func anonymousIsNotOpen() throws {
        let policy = try NodeOptions.parse(["--anonymous"]).node.gateway.access
        #expect(policy.acceptsAnonymousClients && !policy.trustsRemoteClients)
    }

    @Test("An embedded node beyond loopback does not start by default")
    func embeddedNodeIsRefused() async {
        await expectRefusal("isAnonymous") {
            try await ApusNode.start(Lamps(), .init(data: directory, host: "0.0.0.0", port: 0)).stop()
        }
    }

    @Test("A cluster member beyond loopback does not start by default")
    func memberIsRefused() async throws {
        let cluster = ClusterConfiguration(mesh: MeshAddress(host: "127.0.0.1", port: 0))
        let configuration = NodeConfiguration(dataDirectory: directory, host: "::", port: 0, cluster: cluster)
        await expectRefusal("--anonymous") {
            let node = try await MemberNode.start(
                Lamps(), configuration: configuration, cluster: cluster, logger: logger, announce: { _ in },
                onFailure: { _ in })
            await node.stop()
        }
    }

    @Test("A TLS port beyond loopback does not start by default", arguments: [false, true])
    func secureListenerIsRefused(isOnlyPort: Bool) async {
        var configuration = NodeConfiguration(dataDirectory: directory, port: 0)
        configuration.gateway.tlsListener = .init(
            host: "0.0.0.0", port: 0, certificate: UnusedCertificate(), isOnlyPort: isOnlyPort)
        await expectRefusal("--anonymous") {
            try await Node.start(Lamps(), configuration: configuration, logger: logger) { _ in }.stop()
        }
    }

    @Test(
        "An issuer whose kinds or key patterns are set to an empty list is rejected",
        arguments: [false, true])
    func emptyIssuerListIsRejected(restrictsKeys: Bool) async {
        var issuer = JWTIssuer(.secret(String(repeating: "fedcba9876543210", count: 2)))
        if restrictsKeys {
            issuer.keyPatterns = []
        } else {
            issuer.kinds = []
        }
        var configuration = ApusNode.Configuration(data: directory, port: 0)
        configuration.operatorToken = "the-token-of-the-operator"
        configuration.jwtIssuers = [issuer]
        await expectRefusal(restrictsKeys ? "keyPatterns is empty" : "kinds is empty") {
            try await ApusNode.start(Lamps(), configuration).stop()
        }
    }
}
