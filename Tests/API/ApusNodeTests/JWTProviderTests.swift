#if JWT
import Apus
import ApusBase
import ApusProtocol
import ApusServer
import ArgumentParser
import Foundation
import Logging
import Synchronization
import TestSupport
import TestTiers
import Testing

@testable import ApusNode

@Suite("Identity providers", .timeLimit(.minutes(10)))
struct JWTProviderTests {
    /// An element of the output of `jwt_providers.py`.
    private struct Provider: Decodable, Sendable {
        var name, token: String
        var options, foreign: [String]
        var documents: [String: String]
    }

    #if SYSTEM_TIER
    @Test("The manual's options accept each provider's tokens, alone and combined", .systemTier)
    func acceptsEachProvidersTokens() async throws {
        let output = try await PythonProgram("jwt_providers.py").finish()
        let all = try JSONDecoder().decode([Provider].self, from: Data(output.utf8))
        #expect(all.count == 9)
        let permissions = ["--jwt-may", "call", "--jwt-key", "{sub}/*", "--jwt-key", "{o.id}/*"]
        for providers in all.map({ [$0] }) + [all.filter { $0.name != "Google" }] {
            let issuers = try NodeOptions.parse(providers.flatMap(\.options) + permissions).jwt.issuers()
            var timing = TrustedIssuers.Timing()
            timing.intervalMin = .zero
            let verifier = try await TrustedIssuers(issuers, timing: timing, logger: Logger(label: "test")) {
                url in
                providers.compactMap { $0.documents[url] }.flatMap(\.utf8)
            }
            for provider in providers {
                await withCheckedContinuation { done in
                    verifier.reloadKeys(for: provider.token) { done.resume() }
                }
                let keys = try verifier.verify(provider.token, now: Timestamp(Date())).grant.keys.map(
                    \.description)
                #expect(keys == (provider.name == "Clerk" ? ["ann/*", "org/*"] : ["ann/*"]))
                for token in provider.foreign {
                    #expect(throws: ActorError.self) { try verifier.verify(token, now: Timestamp(Date())) }
                }
            }
        }
    }
    #endif

    @Test(
        "A discovery document with another issuer causes an error in the log",
        arguments: [
            ("https://login.test", false), ("https://login.test/", true), ("https://login.test/{id}", false),
        ])
    func mismatchedIssuerIsLogged(issuer: String, isLogged: Bool) async throws {
        let lines = Mutex<[String]>([])
        let handler = RecordingHandler { line in lines.withLock { $0.append(line) } }
        let logger = Logger(label: "test") { _ in handler }
        let options = try NodeOptions.parse(["--oidc-issuer", "https://login.test", "--jwt-audience", "a"])
        let (downloads, download) = AsyncStream<String>.makeStream()
        let verifier = try await TrustedIssuers(options.jwt.issuers(), logger: logger) { url in
            download.yield(url)
            return Array(#"{"issuer":"\#(issuer)","jwks_uri":"https://login.test/keys"}"#.utf8)
        }
        for await url in downloads where url.hasSuffix("/keys") { break }
        withExtendedLifetime(verifier) {}
        #expect(lines.withLock { $0.contains { $0.contains("correct --oidc-issuer") } } == isLogged)
    }
}
#endif
