import ApusHTTP
import ApusModels
import Foundation
import TestSupport
import Testing

/// The file `contents.json` of an archive in `Tests/Released/cluster`, which has three stopped members.
struct ReleasedCluster: Decodable {
    struct Wallet: Decodable, Equatable {
        var sent: [String]
        /// Has `ID old` for a credit that had arrived, and `ID new` for one that is in transit.
        var received: [String]
    }

    static let versions: [String] = ["0.1.0", "0.9.0"]
    static let members: [String] = ["member-1", "member-2", "member-3"]
    static let operatorToken: String = "baseline-operator-token"

    let wallets: [String: Wallet]
    let finishedOrders: [String]
    /// The orders whose call is in transit.
    let callingOrders: [String]
    /// The orders that wait for a message.
    let waitingOrders: [String]
    /// The secrets of the access tokens `reader`, `tenant` and `revoked`, if the release has tokens.
    let tokens: [String: String]

    /// Runs `body` with a fixture that serves the members' program.
    static func withFixture(_ body: (ProcessFixture) async throws -> Void) async throws {
        let environment = ["BASELINE_RELEASE": "cluster"]
        try await ProcessFixture.with(program: ReleasedFixture.program, environment: environment, body)
    }

    /// Extracts an archive, and returns its description.
    static func unpack(_ version: String, into directory: String) async throws -> ReleasedCluster {
        try await ReleasedFixture.unpack("cluster/\(version).tar.gz", into: directory)
        let contents = try Data(contentsOf: URL(filePath: directory + "/contents.json"))
        return try JSONDecoder().decode(ReleasedCluster.self, from: contents)
    }

    /// Expects the cluster to have every actor and token, and to deliver every message once.
    func check(at url: String) async throws {
        for key in finishedOrders + callingOrders {
            let deploy = finishedOrders.contains(key) ? "old" : "new"
            try await waitForOrder(key, creditedIn: deploy, at: url)
        }
        for key in waitingOrders {
            let body = #"{"body": "later", "dedupKey": "recipient"}"#
            _ = try await Self.request("POST", "\(url)/v2/actors/order/\(key)/queues/recipients", body)
            try await waitForOrder(key, creditedIn: "new", at: url)
        }
        var expected = wallets
        expected["later"] = Wallet(sent: [], received: waitingOrders.map { "\($0) new" })
        for (key, wallet) in expected { try await waitForWallet(key, wallet, at: url) }
        let listed: RawJSON = try await Self.request("GET", "\(url)/actors?limit=1000")
        let orderCount: Int = finishedOrders.count + callingOrders.count + waitingOrders.count
        #expect(listed["actors"]?.elements?.count == expected.count + orderCount)
        if !tokens.isEmpty { try await checkTokens(at: url) }
    }

    private func waitForOrder(_ key: String, creditedIn deploy: String, at url: String) async throws {
        var order: RawJSON = .null
        try await waitUntil("the end of \(order)", every: .milliseconds(50)) {
            order = try await Self.request("GET", "\(url)/v2/actors/order/\(key)")
            return order["run"]?["status"] == "completed"
        }
        let lines = order["state"]?["lines"]?.elements?.compactMap(\.string)
        #expect(lines == ["reserved old", "credited \(deploy)"], "order/\(key)")
    }

    private func waitForWallet(_ key: String, _ expected: Wallet, at url: String) async throws {
        var wallet = Wallet(sent: [], received: [])
        try await waitUntil("\(expected) in wallet/\(key), not \(wallet)", every: .milliseconds(50)) {
            let state = try #require(try await Self.request("GET", "\(url)/v2/actors/wallet/\(key)")["state"])
            wallet = try JSONDecoder().decode(Wallet.self, from: Data(state.description.utf8))
            return wallet.received.count >= expected.received.count
        }
        #expect(wallet.sent == expected.sent, "wallet/\(key)")
        // Only the messages of one sender have an order.
        #expect(wallet.received.sorted() == expected.received.sorted(), "wallet/\(key)")
    }

    private func checkTokens(at url: String) async throws {
        let cases: [(token: String, key: String, status: Int)] = [
            ("reader", "w2", 200), ("tenant", "w1", 200), ("tenant", "w2", 403), ("revoked", "w2", 401),
        ]
        for (name, key, status) in cases {
            let token = try #require(tokens[name])
            let response = try await Self.send("GET", "\(url)/v2/actors/wallet/\(key)", token: token)
            #expect(response.status == status, "\(name) reads \(key): \(response.text)")
        }
    }

    private static func request(_ method: String, _ url: String, _ body: String = "") async throws -> RawJSON
    {
        let response = try await send(method, url, body, token: operatorToken)
        try #require(response.status < 300, "\(method) \(url): \(response.text)")
        return try #require(RawJSON(bytes: response.body))
    }

    /// Repeats the request while the cluster is starting.
    private static func send(
        _ method: String, _ url: String, _ body: String = "", token: String
    ) async throws -> HTTPAnswer {
        let call = HTTPCall(
            method, url, headers: ["Authorization": "Bearer \(token)"], body: Array(body.utf8))
        var response: HTTPAnswer?
        try await waitUntil("a response to \(url), not \(response?.text ?? "")", every: .milliseconds(100)) {
            response = try await HTTP.send(call)
            return response?.status != 503
        }
        return try #require(response)
    }
}
