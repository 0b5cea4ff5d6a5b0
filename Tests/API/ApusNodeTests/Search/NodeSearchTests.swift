import Apus
import ApusBase
import ApusCLI
import ApusClient
import ApusGateway
import ApusProtocol
import ApusRuntime
import ApusServer
import ArgumentParser
import Foundation
import Logging
import NIOHTTP1
import TestSupport
import Testing

private enum Tier: String, Codable { case basic, gold }

private struct Account: DurableState {
    var customer: String?
    var total = 0
    var tier = Tier.basic
    var tags: [String] = []
    var wakes = 0
}

private struct Declined: Error {}

/// An earlier version of `Invoice`, without search attributes.
private struct PlainInvoice: DurableActor {
    typealias State = Account
    struct Actions: Declarations { let set = Action<Account, NoOutput> { $0.state = $1 } }
}

private struct Invoice: DurableActor {
    typealias State = Account
    struct Actions: Declarations { let set = Action<Account, NoOutput> { $0.state = $1 } }
    struct SearchAttributes: Declarations {
        let customer = SearchAttribute(\.customer)
        let total = SearchAttribute { $0.total }
        let tier = SearchAttribute { $0.tier }
        let tags = SearchAttribute { $0.tags }
    }

    func onWake(_ turn: inout Turn<Self>) { turn.state.wakes += 1 }
}

private struct Payment: DurableActor {
    struct Queues: Declarations { let approvals = Queue<Bool>() }

    func run(_ workflow: inout Workflow<Self>) async throws {
        let isDeclined = workflow.key.parts[0].hasPrefix("bad")
        try await workflow.step("charge", retry: .never) { if isDeclined { throw Declined() } }
        _ = try await workflow.next("approve", from: \.approvals)
    }
}

/// A later version of `Invoice`. `size` traps for a negative total, and `ratio` cannot be indexed for a total
/// of 0.
private struct RatedInvoice: DurableActor {
    typealias State = Account
    struct Actions: Declarations { let set = Action<Account, NoOutput> { $0.state = $1 } }
    struct SearchAttributes: Declarations {
        let customer = SearchAttribute(\.customer)
        let total = SearchAttribute { $0.total }
        let tier = SearchAttribute { $0.tier }
        let tags = SearchAttribute { $0.tags }
        let size = SearchAttribute { UInt64.max - UInt64($0.total) }
        let ratio = SearchAttribute { $0.total == 1 ? nil : 1 / Double($0.total) }
    }
}

private struct RatedRegistry: Registry { let invoice = RatedInvoice() }
private struct PlainRegistry: Registry { let invoice = PlainInvoice() }
private struct Billing: Registry { let invoice = Invoice(), payment = Payment() }

@Suite("Search on a node", .timeLimit(.minutes(3))) final class NodeSearchTests {
    private static let operatorToken = String(repeating: "k", count: 40)
    private let directory = NSTemporaryDirectory() + "apus-search-\(UUID())"

    deinit { try? FileManager.default.removeItem(atPath: directory) }

    private func withNode<R: Registry>(
        _ registry: R, needsTokens: Bool = false, _ body: (Client<R>, NodeConnection) async throws -> Void
    ) async throws {
        var configuration = NodeConfiguration(dataDirectory: directory, port: 0)
        configuration.settings.idleOverride = .seconds(3_600)
        var settings = ClientConfiguration()
        if needsTokens {
            try configuration.gateway.access.require(operatorToken: Self.operatorToken)
            settings.accessToken = Self.operatorToken
        }
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        let node = try await Node.start(registry, configuration: configuration, logger: logger) {
            Issue.record($0)
        }
        let client = try Client(R.self, node: "http://127.0.0.1:\(node.port)", configuration: settings)
        let location = NodeLocation(host: "127.0.0.1", port: node.port)
        try await body(client, NodeConnection(location, token: settings.accessToken))
        await client.close()
        try await node.stop()
    }

    private func keys(_ query: String, _ node: NodeConnection) async throws -> [String] {
        let page: ListDocument = try node.decode(from: await node.get("/actors?" + query))
        return page.actors.map { $0.key.joined(separator: "/") }
    }

    private func rejection(_ path: String, _ node: NodeConnection) async throws -> ActorError? {
        do { _ = try await node.get(path) } catch {
            guard case .refused(let rejection) = error else { throw error }
            return rejection
        }
        return nil
    }

    @Test("A search reflects each acknowledged turn, and a destroyed actor is gone")
    func searchReflectsAcknowledgedTurns() async throws {
        try await withNode(Billing()) { client, node in
            for round in 0..<5 {
                let customer = "a+b &\(round)%"
                try await client.invoice("i").set(Account(customer: customer, total: round))
                let page = try await client.invoice.list(
                    ActorFilter(attributes: [.init("customer", customer)]))
                #expect(page.actors.map(\.state?.total) == [round])
                #expect(
                    try await client.invoice.count(ActorFilter(attributes: [.init("total", .less, round)]))
                        == 0)
            }
            try await client.invoice("i").destroy()
            #expect(try await keys("attr.total=4", node).isEmpty)
            #expect(try await client.invoice.count() == 0)
        }
    }

    @Test("The Swift client sorts, pages and groups by attributes")
    func clientSortsPagesAndGroups() async throws {
        try await withNode(Billing()) { client, node in
            for number in 0..<7 {
                let account = Account(
                    total: 10 - number, tier: number < 2 ? .gold : .basic, tags: ["t\(number % 2)", "all"])
                try await client.invoice("\(number)").set(account)
            }
            let basic = ActorFilter(attributes: [.init("tier", Tier.basic)])
            let first = try await client.invoice.list(basic, sort: ActorSort(.attribute("total")), limit: 3)
            let second = try await client.invoice.list(
                basic, sort: ActorSort(.attribute("total")), after: first.next)
            #expect((first.actors + second.actors).map(\.key.description) == ["6", "5", "4", "3", "2"])
            #expect(first.actors.count == 3 && second.next == nil)

            let counts = try await client.invoice.count(
                by: [.attribute("tags"), .attribute("customer")], limit: 2)
            #expect(counts.count == 7 && counts.hasMoreGroups && counts.groups.map(\.count) == [7, 4])
            #expect(counts.groups.map(\.values) == [[.attribute("tags"): "all"], [.attribute("tags"): "t0"]])
            let document = try JSONValue(await node.get("/actors/invoice/0"))
            #expect(
                document["attributes"]?["tags"] == ["all", "t0"] && document["attributes"]?["tier"] == "gold")
        }
    }

    @Test("Runs are found by status, step and error, and bulk commands take the same filter")
    func runsAreFoundByStatusStepAndError() async throws {
        try await withNode(Billing()) { client, node in
            for key in ["bad-1", "bad-2", "good-1", "good-2"] { try await client.payment(key).create() }
            #expect(try await eventually { try await keys("status=waiting&step=approve", node).count == 2 })
            #expect(
                try await eventually { try await keys("errorType=Declined&step=charge", node).count == 2 })
            let statuses = try await client.payment.count(by: [.status]).groups
            #expect(
                statuses.map(\.values[.status]) == ["failed", "waiting"] && statuses.map(\.count) == [2, 2])
            let problems = try JSONValue(await node.get("/actors/count?failing=true&group=step,errorType"))
            #expect(
                problems["groups"]?.array?.map { $0["values"] } == [
                    ["step": "charge", "errorType": "Declined"]
                ])

            _ = try await node.send(.POST, "/actors?command=pause&prefix=good-1")
            #expect(try await keys("status=paused", node) == ["good-1"])
            #expect(
                try await client.payment.steer(.cancel(rollback: false), where: ActorFilter(step: "approve"))
                    .changed == 1)
            let arguments = ["actors", "park", "--error", "declined", "--node", "\(node.location)"]
            var command = try #require(
                try OperatorCommand.parseAsRoot(arguments) as? any AsyncParsableCommand)
            try await command.run()
            #expect(try await keys("status=parked", node) == ["bad-1", "bad-2"])
        }
    }

    @Test("A resumed run that only waits is stored as waiting before it hibernates")
    func resumedRunIsStoredAsWaiting() async throws {
        try await withNode(Billing()) { (client, node) async throws in
            try await client.payment("good").create()
            let isWaiting = try await eventually { try await keys("status=waiting", node) == ["good"] }
            #expect(isWaiting)
            try await client.payment("good").steer(.pause(reason: ""))
            try await client.payment("good").steer(.resume)
            let isCounted = try await eventually {
                let metrics = String(decoding: try await node.get("/metrics"), as: UTF8.self)
                return metrics.contains(#"apus_runs{kind="payment",status="waiting"} 1"#)
            }
            #expect(isCounted)
        }
    }

    @Test("A filter that the node cannot apply is rejected with its cause")
    func invalidFilterNamesCause() async throws {
        let cases = [
            ("?state.status=open", "unknown parameter \"state.status\""), ("?stauts=failed", "expected"),
            ("?attr.custmer=a", "did you mean \"customer\""), ("?attr.total=many", "has type integer"),
            ("?kind=payment&attr.total=1", "declare no SearchAttributes"),
            ("?attr.total.near=1", "comparison"),
            ("?sort=attr.tags", "several values"), ("?sort=created&after=invoice/a", "same sort order"),
            ("?errorType=", "not empty"), ("?kind=", "not empty"), ("?attr.customer.gte=", "not empty"),
            ("?limit=1&limit=2", "only once"),
            ("?attr.customer=" + String(repeating: "a", count: 509), "are indexed"),
            ("?prefix=", "not empty"), ("?step=a&step=b", "only once"),
            ("/count?group=colour", "cannot group"),
            ("/count?sort=key", "unknown parameter"), ("?createdAfter=yesterday", "a time such as"),
        ]
        try await withNode(Billing()) { (_, node) async throws in
            for (query, cause) in cases {
                let message = try await rejection("/actors" + query, node)?.message
                #expect(message?.contains(cause) == true, "\(query): \(message ?? "accepted")")
            }
        }
    }

    @Test("New attributes are backfilled without waking actors, also after a release that lacked them")
    func backfillWakesNoActors() async throws {
        try await withNode(PlainRegistry()) { client, _ in
            for key in ["a", "b", "c"] { try await client.invoice(key).set(Account(customer: "ada")) }
        }
        try await withNode(Billing()) { client, node in
            #expect(try await eventually { try await keys("attr.customer=ada", node) == ["a", "b", "c"] })
            let page = try await client.invoice.list(ActorFilter(attributes: [.init("total", 0)]))
            #expect(page.unindexed == 0 && page.actors.map(\.state?.wakes) == [0, 0, 0])
        }
        try await withNode(PlainRegistry()) { client, _ in
            try await client.invoice("b").set(Account(customer: "bob"))
        }
        try await withNode(Billing()) { (_, node) async throws in
            #expect(try await keys("attr.customer=ada", node) == ["a", "c"])
            #expect(try await eventually { try await keys("attr.customer=bob", node) == ["b"] })
        }
    }

    @Test("A value that is not indexed exactly matches no other value")
    func inexactValueMatchesNoOther() async throws {
        try await withNode(Billing()) { client, _ in
            for total in 0..<4 { try await client.invoice("\(total)").set(Account(total: total)) }
            try await client.invoice("3").steer(.park(reason: ""))
        }
        try await withNode(RatedRegistry()) { (client, node) async throws in
            #expect(try await eventually { try await keys("attr.size.gt=0", node) == ["0", "1", "2"] })
            for query in ["missing=attr.ratio", "attr.ratio="] {
                #expect(try await keys(query, node) == ["1"])
            }
            #expect(try await keys("attr.total=3", node) == ["3"])
            #expect(try await keys("q=\(Int64.max)", node).isEmpty)
            for condition in [
                AttributeCondition("size", Int64.max), .init("total", UInt64.max),
                .init("ratio", 1 << 53 + 1), .init("customer", ""),
            ] {
                await #expect(throws: ActorError.self) {
                    try await client.invoice.steer(
                        .park(reason: ""), where: ActorFilter(attributes: [condition]))
                }
            }
        }
    }

    @Test("The backfill skips actors for which an attribute traps, and an action can repair them")
    func backfillSkipsTrappingActors() async {
        // Run in a child process, because a thread whose user code has trapped never exits.
        await #expect(processExitsWith: .success) { try await NodeSearchTests().backfillWithTraps() }
    }

    func backfillWithTraps() async throws {
        try await withNode(Billing()) { client, _ in
            for total in -8..<8 { try await client.invoice("\(total)").set(Account(total: total)) }
        }
        try await withNode(RatedRegistry()) { (client, node) async throws in
            for query in ["attr.size.gt=0", "attr.tier=basic"] {
                try #require(try await eventually { try await keys(query, node).count == 8 })
            }
            try await client.invoice("-1").set(Account(total: 1))
            try #require(try await keys("attr.total=1", node) == ["-1", "1"])
        }
    }

    @Test("A token lists, counts and commands only its own kinds and keys")
    func tokenSearchesOnlyItsOwnActors() async throws {
        try await withNode(Billing(), needsTokens: true) { client, node in
            for organization in ["org-1", "org-10"] {
                try await client.invoice(organization, "i").set(Account(customer: "ada"))
                try await client.payment(organization, "p").create()
            }
            let grant = #"{"name":"t","may":["operate"],"kinds":["invoice"],"keys":["org-1/*"]}"#
            let token = try JSONValue(await node.send(.POST, "/access", Array(grant.utf8)))["token"]?.string
            let tenant = NodeConnection(node.location, token: token)
            for query in ["", "kind=invoice", "attr.customer=ada", "q=org", "sort=-created"] {
                #expect(try await keys(query, tenant) == ["org-1/i"], "\(query)")
            }
            #expect(try await keys("prefix=org-10", tenant).isEmpty)
            #expect(try await keys("prefix=org-1/i/", node).isEmpty)
            #expect(try JSONValue(await tenant.get("/actors/count?group=kind"))["count"]?.integer == 1)
            #expect(try await rejection("/actors?kind=payment", tenant)?.code == "forbidden")
            #expect(try JSONValue(await tenant.get("/actors/attributes"))["kinds"]?["payment"] == nil)
            _ = try await tenant.send(.POST, "/actors?command=park&attr.customer=ada")
            #expect(try await keys("status=parked", node) == ["org-1/i"])
        }
    }
}
