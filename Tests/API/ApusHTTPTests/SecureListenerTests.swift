import ApusBase
import ApusGateway
import ApusNode
import ApusTLS
import AsyncHTTPClient
import CApusOpenSSL
import Foundation
import Logging
import NIOCore
import NIOPosix
import NIOSSL
import TestSupport
import Testing

@testable import ApusHTTP

@Suite("TLS listener", .timeLimit(.minutes(1)))
struct SecureListenerTests {
    private func logger() -> Logger {
        var logger = Logger(label: "test")
        logger.logLevel = .critical
        return logger
    }

    private func isServed(_ port: Int, trusting identity: TestCertificate) async throws -> Bool {
        let servers = HTTPTransport(environment: ["SSL_CERT_FILE": identity.file])
        do {
            let url = "https://127.0.0.1:\(port)/actors/counter/a/actions/echo"
            let body = Array("\"\(String(repeating: "x", count: 300_000))\"".utf8)
            let answer = try await servers.perform(HTTPCall("POST", url, body: body))
            return answer.status == 200 && answer.body.count > body.count
        } catch is HTTPCallError { return false }
    }

    @Test("The listener reloads a renewed certificate and ignores invalid files")
    func listenerReloadsCertificate() async throws {
        let first = try TestCertificate()
        let second = try TestCertificate()
        defer { for identity in [first, second] { identity.deleteFiles() } }
        let folder = FileManager.default.temporaryDirectory.appendingPathComponent(
            "apus-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(at: folder) }
        let chain = folder.path + "/chain.pem"
        let key = folder.path + "/key.pem"
        func put(_ identity: TestCertificate) throws {
            for (from, to) in [(identity.file, chain), (identity.keyFile, key)] {
                try Data(contentsOf: URL(fileURLWithPath: from)).write(
                    to: URL(fileURLWithPath: to), options: .atomic)
            }
        }
        try put(first)
        let certificate = try ServerCertificate(chain: chain, key: key)
        var configuration = GatewayConfiguration()
        configuration.tlsListener = .init(host: "127.0.0.1", port: 0, certificate: certificate)
        let gateway = try await ClientGateway.start(
            service: FakeActorService(), host: "127.0.0.1", port: 0, configuration: configuration,
            logger: logger())
        let port = try #require(gateway.securePort)
        #expect(try await isServed(port, trusting: first))
        #expect(try await !isServed(port, trusting: second))
        for (cipher, expected) in [
            ("ECDHE-ECDSA-AES128-GCM-SHA256", true), ("ECDHE-ECDSA-AES128-SHA", false),
        ] {
            var tls = TLSConfiguration.client(caFile: first.file)
            tls.maximumTLSVersion = .tlsv12
            tls.cipherSuites = cipher
            var settings = HTTPClient.Configuration(tlsConfiguration: tls)
            settings.connectionPool.retryConnectionEstablishment = false
            let client = HTTPClient(
                eventLoopGroup: MultiThreadedEventLoopGroup.singleton, configuration: settings)
            let response = try? await client.get(url: "https://127.0.0.1:\(port)/healthz").get()
            #expect((response != nil) == expected, "\(cipher)")
            try await client.shutdown()
        }
        // A plain-text request fails without affecting other clients.
        await #expect(throws: HTTPCallError.self) {
            _ = try await HTTPTransport(environment: [:]).perform(
                HTTPCall("GET", "http://127.0.0.1:\(port)/healthz"))
        }

        // The new certificate is ignored if it has expired (in 31 days) or is not yet valid (yesterday).
        for days in [31.0, -1] {
            try put(second)
            certificate.reloadIfChanged(logger(), now: Date().timeIntervalSince1970 + days * 86_400)
            #expect(try await isServed(port, trusting: first))
        }
        certificate.renew(logger())
        #expect(try await isServed(port, trusting: second))
        #expect(try await !isServed(port, trusting: first))

        try Data("no certificate".utf8).write(to: URL(fileURLWithPath: chain))
        certificate.renew(logger())
        #expect(try await isServed(port, trusting: second))
        await gateway.stop(within: .seconds(1))
    }

    @Test("A connection is closed at the handshake deadline even if it keeps sending")
    func slowHandshakeTimesOut() async throws {
        let identity = try TestCertificate()
        defer { identity.deleteFiles() }
        var configuration = GatewayConfiguration()
        configuration.deadlines.handshake = .milliseconds(300)
        configuration.tlsListener = .init(
            host: "127.0.0.1", port: 0,
            certificate: try ServerCertificate(chain: identity.file, key: identity.keyFile))
        let gateway = try await ClientGateway.start(
            service: FakeActorService(), host: "127.0.0.1", port: 0, configuration: configuration,
            logger: logger())
        let client = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connect(host: "127.0.0.1", port: try #require(gateway.securePort)).get()
        // Send the start of a handshake one byte at a time.
        let hello = client.eventLoop.scheduleRepeatedTask(initialDelay: .zero, delay: .milliseconds(50)) {
            _ in
            client.writeAndFlush(ByteBuffer(bytes: [0x16]), promise: nil)
        }
        try await client.closeFuture.get()
        hello.cancel()
        await gateway.stop(within: .seconds(1))
    }

    /// Writes a private key whose algorithm matches none of the test certificates.
    private func writeMismatchedKey(to file: String) throws {
        var key: OpaquePointer?
        let maker = try #require(EVP_PKEY_CTX_new_id(NID_ED448, nil))
        defer { EVP_PKEY_CTX_free(maker) }
        try #require(EVP_PKEY_keygen_init(maker) == 1 && EVP_PKEY_keygen(maker, &key) == 1)
        let bio = try #require(BIO_new_file(file, "w"))
        PEM_write_bio_PrivateKey(bio, key, nil, nil, 0, nil, nil)
        BIO_free(bio)
        EVP_PKEY_free(key)
    }

    @Test("Errors identify unusable certificate and key files")
    func reportsUnusableFiles() throws {
        let one = try TestCertificate()
        let other = try TestCertificate()
        let foreign = one.keyFile + ".ed448"
        try writeMismatchedKey(to: foreign)
        defer {
            for identity in [one, other] { identity.deleteFiles() }
            try? FileManager.default.removeItem(atPath: foreign)
        }
        for (chain, key, sentence) in [
            ("/nowhere.pem", one.keyFile, "/nowhere.pem contains no PEM certificate"),
            (one.file, other.keyFile, "private key that matches"),
            (one.file, one.file, "no unencrypted PEM private key"),
            (one.file, foreign, "private key that matches"),
        ] {
            let error = #expect(throws: SetupError.self) {
                try ServerCertificate(chain: chain, key: key)
            }
            #expect(error?.description.contains(sentence) == true, "\(error?.description ?? "")")
        }
    }
}
