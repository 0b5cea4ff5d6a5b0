#if JWT
import Apus
import ApusBase
import ApusProtocol
import ApusServer
import ArgumentParser
import Foundation
import Logging
import TestSupport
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

    @Test("The manual's options accept each provider's tokens, alone and combined")
    func acceptsEachProvidersTokens() async throws {
        let output = try await PythonProgram("jwt_providers.py").finish()
        let all = try JSONDecoder().decode([Provider].self, from: Data(output.utf8))
        #expect(all.count == 9)
        let permissions = ["--jwt-may", "call", "--jwt-key", "{sub}/*", "--jwt-key", "{o.id}/*"]
        for providers in all.map({ [$0] }) + [all.filter { $0.name != "Google" }] {
            let issuers = try JWTOptions.parse(providers.flatMap(\.options) + permissions).issuers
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
}
#endif
