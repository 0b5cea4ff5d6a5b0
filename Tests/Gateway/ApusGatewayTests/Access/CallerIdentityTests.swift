import ApusBase
import ApusGateway
import ApusProtocol
import Logging
import Synchronization
import TestSupport
import Testing

/// A JWT verifier for fake tokens of the form `SUBJECT.SCOPES.NOTE`. `+` separates the scopes. The note
/// selects a behavior, such as "forged", or shifts the issue time by a number of seconds.
final class FakeVerifier: JWTVerifier {
    let verificationCount = Mutex(0)
    let hasNewKey = Mutex(false)
    let isKeyWithdrawn = Mutex(false)

    func verify(_ token: String, now: Timestamp) throws(ActorError) -> VerifiedJWT {
        verificationCount.withLock { $0 += 1 }
        let parts = token.split(separator: ".", omittingEmptySubsequences: false).map(String.init)
        guard parts[2] != "forged", !lacksKey(for: token) else {
            throw ActorError(.unauthenticated, "forged")
        }
        let names = parts[1].split(separator: "+").map(String.init)
        let grant = AccessGrant(
            digest: [], name: "jwt:" + parts[0],
            scopes: AccessScopes(names.compactMap(AccessScopes.init(name:))),
            createdAt: now + .seconds(Int(parts[2]) ?? 0),
            expiresAt: now + (parts[2] == "brief" ? .milliseconds(300) : .seconds(3_600)))
        let json = #"{"jti":"\#(parts[2])","admin":\#(parts[2] == "admin")}"#
        return VerifiedJWT(
            grant: grant, claims: Claims(subject: parts[0], json: json), operations: nil, key: 1)
    }

    func trusts(key: UInt64) -> Bool { !isKeyWithdrawn.withLock { $0 } }
    func lacksKey(for token: String) -> Bool { token.hasSuffix(".newKey") && !hasNewKey.withLock { $0 } }

    func reloadKeys(for token: String, completion: @escaping @Sendable () -> Void) {
        Task {
            hasNewKey.withLock { $0 = true }
            completion()
        }
    }
}

@Suite("JWT callers, token expiry and revocation", .timeLimit(.minutes(2)))
struct CallerIdentityTests {
    private static let call = ClientFrame.request(
        id: 1, RequestFrame(target: counter("a"), operation: .call(action: "count", input: .null)))
    private let verifier = FakeVerifier()

    private func withGateway(_ body: (RunningGateway) async throws -> Void) async throws {
        try await AccessMatrixTests.withGateway(verifier: verifier) { running, _ in try await body(running) }
    }

    private func sendRequest(
        _ running: RunningGateway, _ token: String, _ method: String = "PUT",
        _ path: String = "/actors/counter/a",
        _ body: String? = nil
    ) async throws -> RawHTTPResponse {
        try await running.connect().request(method, path, body, headers: ["Authorization: Bearer \(token)"])
    }

    private func openSocket(
        _ running: RunningGateway, _ token: String, calls: Bool = true
    ) async throws -> RawWebSocket {
        let socket = try await RawWebSocket(running, sendsHello: false)
        let session = SessionID(high: 1, low: .random(in: 1 ... .max))
        try await socket.send(.hello(version: 2, session: session, token: token))
        if calls { try await socket.send(Self.call) }
        _ = try await socket.takeText()
        return socket
    }

    @Test("A token is verified once for all requests and connections")
    func aTokenIsVerifiedOnceForAllRequestsAndConnections() async throws {
        try await withGateway { (running) async throws in
            for _ in 0..<5 {
                #expect(try await sendRequest(running, "ann.call.").status < 300)
                #expect(try await openSocket(running, "ann.call.").takeText().contains("output"))
            }
            #expect(verifier.verificationCount.withLock { $0 } == 1)
            #expect(running.service.requests.allSatisfy { $0.context?.subject == "ann" })
            let forged = try await openSocket(running, "ann.call.forged")
            try await forged.send(Self.call)
            for _ in 0..<2 { #expect(try await forged.takeText().contains("unauthenticated")) }
            #expect(verifier.verificationCount.withLock { $0 } == 2)
        }
    }

    @Test("A request waits for an unknown key")
    func aRequestWaitsForAnUnknownKey() async throws {
        try await withGateway { (running) async throws in
            let large = "\"" + String(repeating: "x", count: 100 << 10) + "\""
            #expect(
                try await sendRequest(
                    running, "ann.call.newKey", "POST", "/actors/counter/a/actions/echo", large
                )
                .status == 200)
            verifier.hasNewKey.withLock { $0 = false }
            let open = try await openSocket(running, "bob.call.")
            #expect(try await open.takeText().contains("output"))
            try await open.send(.renewToken(id: 0, token: "bob.call.newKey"))
            #expect(try await open.takeText().contains("expiresInMs"))
            verifier.hasNewKey.withLock { $0 = false }
            #expect(try await openSocket(running, "cy.call.newKey").takeText().contains("output"))
        }
    }

    @Test("A renewal must keep the subject and the claims")
    func aRenewalMustKeepTheSubjectAndTheClaims() async throws {
        try await withGateway { (running) async throws in
            let open = try await openSocket(running, "ann.call.admin")
            _ = try await open.takeText()
            for token in ["ann.call.demoted", "bob.call.admin", "ann.read.admin"] {
                try await open.send(.renewToken(id: 0, token: token))
                #expect(try await open.takeText().contains("forbidden"), "\(token)")
            }
        }
    }

    enum RevocationCause: CaseIterable { case storedTokenRevoked, subjectRevoked, keyWithdrawn }

    @Test("Revocation ends open requests", arguments: RevocationCause.allCases)
    func revocationEndsOpenRequests(ending: RevocationCause) async throws {
        try await AccessMatrixTests.withGateway(verifier: verifier) { running, make in
            let token =
                ending == .storedTokenRevoked ? try await make(#"{"may":"call","name":"ann"}"#) : "ann.call."
            let headers = "HTTP/1.1\r\nhost: t\r\ncontent-length: 0\r\nauthorization: Bearer \(token)\r\n\r\n"
            let waiting = try await running.connect()
            let listening = try await running.connect()
            try await waiting.send("POST /actors/counter/a/await " + headers)
            try await listening.send("GET /actors/counter/a/events/changed " + headers)
            let idle = try await openSocket(running, token)
            _ = try await idle.takeText()
            let silent = try await openSocket(running, token, calls: false)
            await running.service.waitForRequests(2)
            await running.service.waitForSubscriptions(1)
            let other = try await make(#"{"may":"call"}"#)
            switch ending {
            case .storedTokenRevoked:
                _ = try await sendRequest(running, AccessMatrixTests.operatorToken, "DELETE", "/access/ann")
            case .subjectRevoked:
                _ = try await sendRequest(
                    running, AccessMatrixTests.operatorToken, "DELETE", "/access/jwt:ann")
            case .keyWithdrawn: verifier.isKeyWithdrawn.withLock { $0 = true }
            }
            #expect(try await waiting.takeResponse().status == 401)
            #expect(try await idle.takeClose().code == 1008)
            #expect(try await silent.takeClose().code == 1008)
            var stream: [UInt8] = []
            while !stream.suffix(7).elementsEqual("\r\n0\r\n\r\n".utf8) {
                stream += try await listening.take(1)
            }
            #expect(try await sendRequest(running, token).status == 401)
            #expect(try await sendRequest(running, other).status < 300)
        }
    }

    @Test("A waiting request ends when its token expires")
    func aWaitingRequestEndsWhenItsTokenExpires() async throws {
        try await withGateway { (running) async throws in
            #expect(
                try await sendRequest(running, "ann.call.brief", "POST", "/actors/counter/a/await").status
                    == 401)
        }
    }

    @Test("A revocation spares other subjects and later tokens")
    func aRevocationSparesOtherSubjectsAndLaterTokens() async throws {
        try await withGateway { (running) async throws in
            for token in ["ann.call.59", "bob.call."] {
                #expect(try await sendRequest(running, token).status < 300)
            }
            _ = try await sendRequest(running, AccessMatrixTests.operatorToken, "DELETE", "/access/jwt:ann")
            #expect(try await sendRequest(running, "ann.call.59").status == 401)
            for token in ["ann.call.61", "bob.call."] {
                #expect(try await sendRequest(running, token).status < 300)
            }
            // The revocation is stored under the name "jwt:ann". Neither that name nor the subject may work
            // as a token.
            for token in ["ann", "jwt:ann"] {
                #expect(try await sendRequest(running, token, "GET", "/status").status == 401)
            }
            let list = try await sendRequest(running, AccessMatrixTests.operatorToken, "GET", "/access").body
            #expect(list.hasPrefix(#"{"tokens":[],"revocations":[{"#) && list.contains("jwt:ann"))
        }
    }

    @Test("A command is recorded under the authenticated name")
    func aCommandIsRecordedUnderTheAuthenticatedName() async throws {
        try await withGateway { (running) async throws in
            _ = try await sendRequest(running, "ann.call.")
            let answer = try await sendRequest(
                running, "ann.cancel.", "POST", "/actors/counter/a/cancel", #"{"by":"the boss"}"#)
            #expect(answer.body.contains("jwt:ann has given the command cancel"))
            let audit = try await sendRequest(running, AccessMatrixTests.operatorToken, "GET", "/audit").body
            #expect(audit.contains(#""by":"jwt:ann""#) && !audit.contains("the boss"))
        }
    }

    @Test("A follower receives only the state and the status of the run")
    func aFollowerReceivesOnlyTheStateAndTheStatusOfTheRun() async throws {
        try await withGateway { (running) async throws in
            let actor = #"{"state":1,"input":"private","run":{"status":"waiting","steering":["private"]}}"#
            let sockets = [
                try await openSocket(running, "ann.follow."), try await openSocket(running, "bob.read."),
            ]
            for socket in sockets {
                try await socket.send(.subscribe(id: 2, counter("a"), event: ClientWire.changesEvent))
                for _ in 0..<2 { _ = try await socket.takeText() }
            }
            let changes = Payload(#"{"actor":\#(actor),"entries":["private"],"at":"1"}"#)
            running.service.broadcast(ClientWire.changesEvent, of: counter("a"), changes)
            let followed = try await sockets[0].takeText()
            #expect(
                followed.contains(#""actor":{"state":1,"run":{"status":"waiting"}},"entries":[]"#),
                "\(followed)")
            #expect(try await sockets[1].takeText().contains(changes.text))
        }
    }

    @Test("Whoami describes the caller")
    func whoamiDescribesTheCaller() async throws {
        try await withGateway { (running) async throws in
            let body = try await sendRequest(running, "ann.call+follow.", "GET", "/whoami").body
            #expect(
                body.hasPrefix(
                    #"{"authentication":true,"name":"jwt:ann","subject":"ann","may":["call","follow"]"#))
        }
    }
}
