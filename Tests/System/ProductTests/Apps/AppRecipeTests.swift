import Apus
import ApusCLI
import ApusCrypto
import ApusExecutor
import ApusRuntime
import ApusTransport
import Foundation
import NIOHTTP1
import Synchronization
import TestSupport
import Testing

/// AES-GCM with a fresh key for each message, so that no two encodings are equal.
private enum TestCipher: Cipher {
    private static func cipher(_ salt: some Sequence<UInt8>) -> AESGCM {
        AESGCM(singleUseKey: HashFunction.sha256.hmac(Array(salt), key: Array("a secret".utf8)))
    }

    static func seal(_ bytes: Data) throws -> Data {
        let salt = (0..<16).map { _ in UInt8.random(in: 0...255) }
        return Data(salt + (try #require(cipher(salt).seal(Array(bytes)))))
    }

    static func open(_ bytes: Data) throws -> Data {
        guard let plain = cipher(bytes.prefix(16)).open(Array(bytes).dropFirst(16)) else {
            throw Unretryable("the ciphertext is invalid")
        }
        return Data(plain)
    }
}

private struct TestSigner: LinkSigner {
    func signature(of text: String) -> String {
        HashFunction.sha256.hmac(Array(text.utf8), key: Array("a secret".utf8)).map { "\($0)" }
            .joined(separator: "-")
    }

    func isValid(_ signature: String, of text: String) -> Bool { signature == self.signature(of: text) }
}

private final class Outside: Sendable {
    let effects = Mutex<Set<String>>([])
    let link = Mutex("")
    let polls = Atomic(0)

    func add(_ effect: String) { effects.withLock { _ = $0.insert(effect) } }
}

private struct Recipes: Registry {
    let invoice: InvoiceRun
    let payout: Payout<TestCipher>
    let export: ExportWatcher
    let purchase: Purchase
    let expense: Expense
    let stepMiddleware = Invoicing().stepMiddleware

    init() { self.init(Outside()) }
    init(_ outside: Outside) {
        invoice = InvoiceRun { outside.add("invoice for \(Tenant.current ?? "unknown")") }
        payout = Payout { outside.add("transfer to \($0)") }
        export = ExportWatcher { outside.polls.add(1, ordering: .relaxed).newValue > 1 ? "ready" : nil }
        purchase = Purchase {
            if Tenant.current == "stolen" { throw Unretryable("the card is blocked") }
            return true
        } ship: {
            outside.add("shipped")
        }
        expense = Expense(signer: TestSigner()) { _, url in outside.link.withLock { $0 = url } }
    }
}

@Suite("The manual's recipes for applications", .timeLimit(.minutes(10)))
struct AppRecipeTests {
    private let outside = Outside()
    private let expense = "/v2/actors/expense/acme,a%26b%20c"
    private var paths: [String] {
        ["invoice/acme,1", "payout/p", "export/e", "purchase/o"].map { "/v2/actors/" + $0 } + [expense]
    }

    @Test("With a deterministic cipher, equal values have equal bytes, and therefore equal idempotency keys")
    func sealedValuesAreStable() throws {
        enum Unencrypted: Cipher {
            static func seal(_ bytes: Data) -> Data { bytes }
            static func open(_ bytes: Data) -> Data { bytes }
        }
        let encodings: [String] = try (1...20).map { (capacity: Int) in
            var accounts = [String: Int](minimumCapacity: capacity * 16)
            for number in 1...8 { accounts["account \(number)"] = number }
            return try jsonText(Sealed<[String: Int], Unencrypted>(accounts))
        }
        #expect(Set(encodings).count == 1)
    }

    @Test("Every recipe works with authentication, and survives the failure of each node")
    func recipesSurviveFailover() async throws {
        let deployment = try Deployment(nodes: 3, idleTimeout: .seconds(30))
        deployment.registry = Recipes(outside)
        do {
            try await deployment.bootstrap()
            let world = World(deployment, isReference: false)
            try await start(in: world)
            for node in deployment.nodes {
                await deployment.crash([node])
                for path in paths { #expect(try await world.get(path).isSuccess) }
                try await deployment.start([node])
                try await deployment.awaitReplicas()
            }
            try await decide(in: world)
            try await finish(in: world)
        } catch { Issue.record(error) }
        await deployment.remove()
    }

    private func start(in world: World) async throws {
        let token = try await world.createToken(#"{"may":["call"]}"#).secret
        let account = try jsonText(Sealed<String, TestCipher>("DE89-3704"))
        for (path, input) in zip(paths, ["", account, "", "", #""ada@example.com""#]) {
            #expect(try await world.send(.PUT, path, input, token: token).isSuccess)
        }
        let early = try await world.send(.POST, paths[3] + "/actions/authorization", token: token)
        #expect(early.body["output"]?.string == "authorized")
        let failed = try await world.send(
            .POST, "/v2/actors/purchase/stolen,o/actions/authorization", token: token)
        #expect(failed.body["output"]?.string == "failed")
        try await world.deployment.settle()
        #expect(outside.effects.withLock { $0 } == ["transfer to DE89-3704"])
    }

    /// Uses the approval link as a browser without a token does.
    private func decide(in world: World) async throws {
        let link = String(outside.link.withLock { $0 }.trimmingPrefix("https://shop.example"))
        let port = world.deployment.ports[0]
        let browser = HTTPCaller(NodeAddress(host: "127.0.0.1", port: port))
        func status(_ method: HTTPMethod, _ path: String, _ body: String = "") async throws -> Int {
            let headers = [
                ("Content-Type", "application/x-www-form-urlencoded"), ("Origin", "http://127.0.0.1:\(port)"),
            ]
            return try await browser.send(method, path, headers: headers, body: Array(body.utf8)).status
        }
        #expect(try await status(.GET, expense) == 401)
        #expect(try await status(.GET, link) == 200)
        #expect(try await status(.POST, link.replacing("acme", with: "other"), "approve=no") == 400)
        #expect(try await status(.POST, link + "0", "approve=no") == 400)
        #expect(try await status(.POST, link) == 400)
        try await world.deployment.settle()
        #expect(try await world.get(expense.replacing("acme", with: "other")).status == 404)
        #expect(try await world.get(expense).body["run"]?["status"]?.string == "waiting")
        #expect(try await status(.POST, link, "approve=yes") == 200)
        #expect(try await status(.POST, link, "approve=no") == 200)
        #expect(try await world.send(.POST, expense + "/await").body["output"]?.boolean == true)
    }

    private func finish(in world: World) async throws {
        for duration in [Duration.hours(1), .days(31)] {
            world.deployment.clock.advance(by: duration)
            try await world.deployment.settle()
        }
        for path in paths { #expect(try await world.send(.POST, path + "/await").isSuccess, "\(path)") }
        #expect(outside.effects.withLock { $0 } == ["transfer to DE89-3704", "invoice for acme", "shipped"])
        let stored = try await [world.get(paths[1]), world.get(paths[1] + "/history")].description
        #expect(stored.contains("transfer") && !stored.contains("DE89"))
    }
}
