#if SYSTEM_TIER
#if JWT
import Apus
import ApusBase
import ApusClient
import ApusHTTP
import ApusNode
import ApusProtocol
import ApusServer
import Foundation
import Logging
import ApusStubServer
import Synchronization
import TestSupport
import TestTiers
import Testing

private struct Cart: DurableActor {
    struct State: DurableState { var senders: [String] = [] }
    struct Queues: Declarations { let items = Queue<Int>() }
    struct Actions: Declarations {
        let who = Action<NoInput, [String]> { turn in
            [turn.caller?.name, turn.caller?.subject].compactMap { $0 }
                + (turn.caller?.claims?.strings("roles") ?? [])
        }
        let count = Query<Int> { $0.state.senders.count }
    }

    func authorize(_ caller: Caller, _ request: AccessRequest) throws -> Bool {
        caller.claims?.strings("roles").contains("buyer") ?? false
    }

    func run(_ workflow: inout Workflow<Self>) async throws -> String {
        let sender = try await workflow.next("secret step name", from: \.items).sender?.subject ?? ""
        try await workflow.turn("note") { $0.state.senders.append(sender) }
        return sender
    }
}

private struct Shop: Registry { let cart = Cart() }

/// The output of `jwt_tokens.py`.
private struct Fixtures: Decodable, Sendable {
    var secret, keySet, nextKeySet, replacedKeySet: String
    var publicKeys, accepted, special: [String: String]
    var rejected: [String: [String]]

    static let shared = Task {
        try JSONDecoder().decode(
            Self.self, from: Data(try await PythonProgram("jwt_tokens.py").finish().utf8))
    }

    func token(_ name: String) throws -> String { try #require(accepted[name] ?? special[name]) }
}

@Suite("JSON Web Tokens made by PyJWT", .systemTier, .timeLimit(.minutes(10)))
struct JWTTests {
    private static let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
    private static var now: Timestamp { Timestamp(rawValue: UInt64(Date().timeIntervalSince1970 * 1e6)) }

    private static func issuer(_ keys: JWTIssuer.Keys, algorithms: [String] = []) -> JWTIssuer {
        var issuer = JWTIssuer(keys, issuer: "https://login.example/", audience: "shop")
        issuer.scopes = [.call, .follow]
        issuer.keyPatterns = ["{sub}/%"]
        issuer.algorithms = algorithms
        return issuer
    }

    private static func verifier(
        _ issuer: JWTIssuer, download: @escaping KeySetDownload = { _ in [] }
    ) async throws -> TrustedIssuers {
        var timing = TrustedIssuers.Timing()
        timing.intervalMin = .milliseconds(1)
        timing.recheckInterval = .seconds(3_600)
        return try await TrustedIssuers([issuer], timing: timing, logger: logger, download: download)
    }

    /// Runs a node that trusts a key set and a secret.
    private func withNode(_ body: (EmbeddedNode, Fixtures) async throws -> Void) async throws {
        let fixtures = try await Fixtures.shared.value
        let provider = try await StubHTTPServer { try await $1.send(body: Array(fixtures.keySet.utf8)) }
        var configuration = ApusNode.Configuration(data: NSTemporaryDirectory() + "apus-\(UUID())", port: 0)
        defer { try? FileManager.default.removeItem(atPath: configuration.data) }
        configuration.operatorToken = String(repeating: "k", count: 40)
        configuration.logger = Self.logger
        configuration.jwtIssuers = [
            Self.issuer(.jwks(url: provider.url + "/keys")), Self.issuer(.secret(fixtures.secret)),
        ]
        let node = try await ApusNode.start(Shop(), configuration)
        try await body(node, fixtures)
        try await node.stop()
        await provider.stop()
    }

    /// Sends a request with `token`. Retries on 503, which the node returns if a slow machine delays loading
    /// the key set.
    private func sendRequest(
        _ node: EmbeddedNode, _ token: String, _ path: String = "ann/actions/who", method: String = "POST"
    ) async throws -> HTTPAnswer {
        while true {
            let headers = ["Authorization": "Bearer \(token)"]
            let answer = try await HTTP.send(
                HTTPCall(method, "\(node.address)/v2/actors/cart/\(path)", headers: headers))
            if answer.status != 503 { return answer }
        }
    }

    @Test("Valid tokens identify the user and invalid tokens are explained")
    func validTokensIdentifyTheUserAndInvalidTokensAreExplained() async throws {
        try await withNode { node, fixtures in
            #expect(fixtures.accepted.count > 5 && fixtures.rejected.count > 15)
            for (name, token) in fixtures.accepted {
                let answer = try await sendRequest(node, token)
                #expect(answer.text == #"{"output":["jwt:ann","ann","buyer"]}"#, "\(name)")
            }
            for (name, entry) in fixtures.rejected {
                let answer = try await sendRequest(node, entry[0])
                #expect(answer.status == 401 && answer.text.contains(entry[1]), "\(name): \(answer.text)")
            }
        }
    }

    @Test("A token is limited to its keys and operations and by authorize")
    func aTokenIsLimitedToItsKeysAndOperationsAndByAuthorize() async throws {
        let cases = [
            ("RS256", "bob/actions/who", 403), ("wildcard subject", "ann/actions/who", 403),
            ("wildcard subject", "%2A/actions/who", 200), ("no keys", "ann/actions/who", 403),
            ("no role", "ann/actions/who", 403), ("one action", "shared/actions/who", 200),
            ("one action", "ann/actions/who", 403), ("one action", "shared/actions/count", 403),
            ("one action", "shared/await", 403), ("RS256", "ann/cancel", 403),
            ("RS256", "ann,1/actions/who", 200), ("RS256", "anna/actions/who", 403),
        ]
        try await withNode { node, fixtures in
            for (name, path, status) in cases {
                let answer = try await sendRequest(node, try fixtures.token(name), path)
                #expect(answer.status == status, "\(name) at \(path): \(answer.text)")
            }
        }
    }

    @Test("A follower sees state and result but no history")
    func aFollowerSeesStateAndResultButNoHistory() async throws {
        try await withNode { node, fixtures in
            var configuration = ClientConfiguration()
            configuration.accessToken = try fixtures.token("ES256")
            let client = try Client(
                Shop.self, node: node.address, configuration: configuration, logger: Self.logger)
            try await client.cart("ann").send(1, to: \.items)
            #expect(try await client.cart("ann").awaitRun() == "ann")
            #expect(try await client.cart("ann").snapshot().state.senders == ["ann"])
            let address = try #require(ActorAddress(path: "cart/ann"))
            for try await event in client.connection.events(address, ClientWire.changesEvent) {
                #expect(event.payload.text.contains(#""senders":["ann"]"#))
                #expect(!event.payload.text.contains("secret step name"))
                break
            }
            await client.close()
            for path in ["ann/history", "ann/database"] {
                #expect(
                    try await sendRequest(node, try fixtures.token("ES256"), path, method: "GET").status
                        == 403)
            }
        }
    }

    @Test("A public key verifies only its own pinned algorithm")
    func aPublicKeyVerifiesOnlyItsOwnPinnedAlgorithm() async throws {
        let fixtures = try await Fixtures.shared.value
        let forged = try #require(fixtures.rejected["public key as secret"]?.first)
        for (algorithm, pem) in fixtures.publicKeys {
            let verifier = try await Self.verifier(Self.issuer(.publicKey(pem: pem)))
            let candidates = try ["RS256", "ES256", "EdDSA", "PS256", "HS256"].map(fixtures.token) + [forged]
            let accepted = candidates.filter { (try? verifier.verify($0, now: Self.now)) != nil }
            #expect(accepted == [try fixtures.token(algorithm)])
        }
        let pem = try #require(fixtures.publicKeys["RS256"])
        let pinned = try await Self.verifier(
            Self.issuer(.publicKey(pem: pem), algorithms: ["ps256", "HS256"]))
        #expect(try pinned.verify(fixtures.token("PS256"), now: Self.now).claims.subject == "ann")
        for token in [try fixtures.token("RS256"), forged] {
            #expect(throws: ActorError.self) { try pinned.verify(token, now: Self.now) }
        }
    }

    @Test("An unknown key reloads the key set and an outage keeps the old keys")
    func anUnknownKeyReloadsTheKeySetAndAnOutageKeepsTheOldKeys() async throws {
        let fixtures = try await Fixtures.shared.value
        let published = Mutex(fixtures.keySet)
        let verifier = try await Self.verifier(Self.issuer(.jwks(url: "https://login.example/keys"))) { _ in
            published.withLock { Array($0.utf8) }
        }
        func outcome(_ name: String) async throws -> Result<VerifiedJWT, ActorError> {
            let token = try fixtures.token(name)
            await withCheckedContinuation { done in verifier.reloadKeys(for: token) { done.resume() } }
            return Result { () throws(ActorError) in try verifier.verify(token, now: Self.now) }
        }
        func status(_ name: String) async throws -> Int {
            if case .failure(let error) = try await outcome(name) { error.httpStatus } else { 200 }
        }
        let old = try await outcome("RS256").get()
        #expect(try await status("next key") == 401)
        published.withLock { $0 = "<html>Bad gateway</html>" }
        #expect(try await status("next key") == 503)
        #expect(try await status("RS256") == 200 && verifier.trusts(key: old.keyID))
        published.withLock { $0 = fixtures.nextKeySet }
        #expect(try await status("next key") == 200)
        #expect(try await status("RS256") == 401 && !verifier.trusts(key: old.keyID))
        published.withLock { $0 = fixtures.replacedKeySet }
        #expect(try await status("replaced key") == 200)
        #expect(!verifier.lacksKey(for: try fixtures.token("next key")), "wrong signatures rarely reload")
    }

    @Test("No mutation of a token changes its claims")
    func noMutationOfATokenChangesItsClaims() async throws {
        let fixtures = try await Fixtures.shared.value
        let verifier = try await Self.verifier(Self.issuer(.secret(fixtures.secret)))
        let token = try fixtures.token("HS256")
        let original = try verifier.verify(token, now: Self.now).claims
        var random = SplitMix64(seed: 1)
        for _ in 0..<1_000 {
            var bytes = Array(token.utf8)
            let place = Int.random(in: bytes.indices, using: &random)
            let length = min(Int.random(in: 0...3, using: &random), bytes.count - place)
            bytes.replaceSubrange(place..<place + length, with: [UInt8.random(in: 0...255, using: &random)])
            let verified = try? verifier.verify(String(decoding: bytes, as: UTF8.self), now: Self.now)
            #expect(verified == nil || verified?.claims == original)
        }
    }

    @Test("Unsafe settings stop the node")
    func unsafeSettingsStopTheNode() async throws {
        let fixtures = try await Fixtures.shared.value
        var unscoped = Self.issuer(.jwks(url: "https://login.example/keys"))
        unscoped.audience = nil
        let cases = [
            (Self.issuer(.secret("short")), "32 bytes"), (unscoped, "--jwt-audience"),
            (Self.issuer(.secret(try #require(fixtures.publicKeys["RS256"]))), "PEM"),
            (Self.issuer(.publicKey(pem: fixtures.secret)), "PEM"),
            (Self.issuer(.secret(fixtures.secret), algorithms: ["none"]), "unknown JWT algorithm"),
            (Self.issuer(.jwks(url: "http://login.example/keys")), "https"),
            (Self.issuer(.jwks(url: "http://localhost.example/keys")), "https"),
        ]
        for (issuer, hint) in cases {
            let error = await #expect(throws: SetupError.self) { try await Self.verifier(issuer) }
            #expect(error?.description.contains(hint) == true, "\(hint)")
        }
        var configuration = ApusNode.Configuration(data: NSTemporaryDirectory() + "apus-\(UUID())", port: 0)
        configuration.jwtIssuers = [Self.issuer(.secret(fixtures.secret))]
        await #expect(throws: SetupError.self) { try await ApusNode.start(Shop(), configuration) }
    }

    @Test("Claims are read by path and type")
    func claimsAreReadByPathAndType() {
        let claims = Claims(
            subject: "a", json: #"{"org":{"id":7,"role":"owner"},"ok":true,"tags":["x","y"]}"#)
        #expect(claims.string("org", "role") == "owner" && claims.strings("org", "role") == ["owner"])
        #expect(
            claims.integer("org", "id") == 7 && claims.bool("ok") == true
                && claims.strings("tags") == ["x", "y"])
        #expect(
            claims.string("ok") == nil && claims.strings("tags", "x").isEmpty && claims.bool("none") == nil)
    }
}
#endif
#endif
