import ApusBase
import ApusCLI
import Foundation
import NIOHTTP1
import Testing

/// Deletes a tenant during its sagas and chats, and compares the provider's ledger before and afterward.
@Suite("Deleting runs that depend on each other", .serialized, .timeLimit(.minutes(10)))
struct BusyErasureTests {
    private struct Shop {
        let world: World

        var deployment: Deployment { world.deployment }
        var ledger: [String] { deployment.services.effects.map(\.workID) }

        func sell(_ story: Sale.Input, as path: String) async throws {
            let response = try await world.send(.PUT, "/v2/actors/" + path, "\"\(story.rawValue)\"")
            try #require(response.isSuccess, "\(response)")
        }

        /// Starts every kind of dependency between runs, with parents on both sides of their children.
        func open(tenant: String, copies: Int = 1) async throws {
            for copy in 0..<copies {
                for kind in ["basket", "purchase"] {
                    for story in [Sale.Input.awaitsChild, .fallsBack, .ownsChild] {
                        try await sell(story, as: "\(kind)/\(tenant),\(kind)-\(story)-\(copy)")
                    }
                }
                try await sell(.ownsGrandchild, as: "basket/\(tenant),family-\(copy)")
                let prompt: String = "/v2/actors/shopper/\(tenant),chat-\(copy)/actions/prompt"
                try #require(await world.send(.POST, prompt, #"{"content":"a lamp"}"#).isSuccess)
            }
            try await deployment.settle()
        }

        func apus(_ words: String...) async throws {
            try await world.runCLI(words, port: deployment.ports[0])
            try await deployment.settle()
        }

        func erase(_ tenant: String) async throws {
            try await apus(
                "actors", "delete", "--no-rollback", "--abandon", "--key", tenant + "/%", "--until-gone",
                "--yes")
        }

        func count(_ query: String) async throws -> Int? {
            try await world.get("/actors/count?" + query).body["count"]?.integer
        }

        func status(of path: String) async throws -> String? {
            try await world.get("/v2/actors/" + path).body["run"]?["status"]?.string
        }
    }

    private func withShop(nodes: Int = 1, _ body: (Shop) async throws -> Void) async throws {
        let deployment = try Deployment(nodes: nodes, idleTimeout: .seconds(10))
        deployment.registry = Storefront(provider: deployment.services.connect())
        do {
            try await deployment.bootstrap()
            try await deployment.settle()
            try await body(Shop(world: World(deployment, isReference: false)))
        } catch { Issue.record(error) }
        await deployment.remove()
    }

    @Test("A405: an erasure during sagas and chats moves no money, and calls `onDestroy`", arguments: [1, 3])
    func erasureMovesNoMoney(nodes: Int) async throws {
        try await withShop(nodes: nodes) { shop in
            try await shop.open(tenant: "asleep")
            try await shop.deployment.advance(by: .seconds(30))
            try await shop.open(tenant: "awake", copies: 3)
            try await shop.open(tenant: "other")
            let ledger: [String] = shop.ledger
            try #require(ledger == [String](repeating: "charge 0", count: 5 * 17))

            try await shop.erase("asleep")
            try await shop.erase("awake")
            #expect(shop.ledger == ledger)
            #expect(try await shop.count("prefix=a") == 0)
            #expect(try await shop.count("prefix=other") == 17)
            #expect(try await shop.count("status=paused") == 0)
            let register = try await shop.world.get("/v2/actors/register/shared")
            #expect(register.body["state"]?["deletions"]?.integer == 4 * 16)
        }
    }

    @Test("W300: an erasure that would lose one rollback deletes and pauses nothing")
    func refusedErasureChangesNothing() async throws {
        try await withShop { shop in
            try await shop.open(tenant: "one")
            let ledger: [String] = shop.ledger
            await #expect(throws: Violation.self) {
                try await shop.apus("actors", "delete", "--key", "one/%", "--yes")
            }
            try await shop.deployment.settle()
            #expect(shop.ledger == ledger)
            #expect(try await shop.count("prefix=one") == 17)
            #expect(try await shop.count("status=paused") == 0)
        }
    }

    @Test("A deletion with another filter pauses nothing, so the same runs refund and charge")
    func otherFiltersDoNotPause() async throws {
        try await withShop { shop in
            try await shop.open(tenant: "one")
            try await shop.apus(
                "actors", "delete", "--no-rollback", "--abandon", "--kind", "consignment", "--status",
                "sleeping", "--yes")
            #expect(shop.ledger.count { $0 == "express 0" } == 3)
            #expect(shop.ledger.contains("compensate charge 0"))
        }
    }

    @Test("A405: a deletion by kind moves no money, also with a plan", arguments: [false, true])
    func deletionByKindMovesNoMoney(usesPlan: Bool) async throws {
        try await withShop { shop in
            try await shop.open(tenant: "one")
            let ledger: [String] = shop.ledger
            let kinds: [String] = ["basket", "consignment", "purchase", "shopper"].flatMap { ["--kind", $0] }
            let plan: [String] = usesPlan ? ["--plan", shop.deployment.newPath()] : []
            let command: [String] = ["actors", "delete", "--no-rollback", "--abandon"] + kinds + plan
            try await shop.world.runCLI(command, port: shop.deployment.ports[0])
            #expect(try await shop.count("status=paused") == 0)
            try await shop.world.runCLI(command + ["--yes"], port: shop.deployment.ports[0])
            try await shop.deployment.settle()
            #expect(shop.ledger == ledger)
            #expect(try await shop.count("prefix=one") == 0)
        }
    }

    @Test("A405: a run that cannot be paused is deleted first, or awaited if it has a child")
    func unpausableRunsMoveNoMoney() async throws {
        try await withShop { shop in
            let services: MockServices = shop.deployment.services
            services.set(.hanging, for: "sign")
            try await shop.sell(.signsAlone, as: "purchase/one,alone")
            try await shop.open(tenant: "one")
            try await shop.sell(.signsAsOwner, as: "basket/two,owner")
            try await shop.deployment.settle()
            let ledger: [String] = shop.ledger
            try await shop.erase("one")
            #expect(try await shop.count("prefix=one") == 0)

            let wire = WireExchange(port: shop.deployment.ports[0])
            let signature = Task {
                defer { services.set(.normal, for: "sign") }
                while true {
                    let child = try await wire.send("GET consignment/two,owner", "", headers: [])
                    guard try JSONValue(child.body)["run"]?["status"] == "sleeping" else { return }
                    try await Task.sleep(for: .milliseconds(20))
                }
            }
            try await shop.erase("two")
            try await signature.value
            #expect(
                services.effects.last { $0.step == "sign" && $0.actor.hasSuffix("owner") }?.outcome
                    == .completed)
            #expect(try await shop.count("prefix=two") == 0)
            #expect(shop.ledger == ledger)
        }
    }

    @Test("A405: a repeated command finishes an interrupted one, and resumes only the runs that it paused")
    func repeatedCommandFinishesInterruptedOne() async throws {
        try await withShop { shop in
            try await shop.open(tenant: "one")
            for name in ["kept", "held"] { try await shop.sell(.travels, as: "basket/one,\(name)") }
            try await shop.deployment.settle()
            try await shop.apus("runs", "pause", "basket/one/held", "--reason", "an audit")
            // An interrupted command has paused all runs, and deleted some children.
            try await shop.apus("runs", "pause", "--key", "one/%", "--reason", "the actor is being deleted")
            try await shop.apus(
                "actors", "delete", "--no-rollback", "--abandon", "consignment/one/basket-awaitsChild-0",
                "--yes")
            try await shop.apus(
                "actors", "delete", "--no-rollback", "--abandon", "consignment/one/chat-0", "--yes")
            for name in ["kept", "held"] { try await shop.apus("actors", "keep", "basket/one/\(name)") }
            let ledger: [String] = shop.ledger

            try await shop.erase("one")
            #expect(shop.ledger == ledger && !ledger.contains("compensate charge 0"))
            #expect(try await shop.count("prefix=one") == 2)
            #expect(try await shop.status(of: "basket/one,kept") == "sleeping")
            #expect(try await shop.status(of: "basket/one,held") == "paused")
        }
    }

    @Test("A kept run is not paused, and a run that rejects its deletion is resumed")
    func survivorsKeepRunning() async throws {
        try await withShop { shop in
            try await shop.sell(.travels, as: "basket/one,kept")
            try await shop.sell(.resists, as: "basket/one,resists")
            try await shop.deployment.settle()
            for kept in ["basket/one/kept", "consignment/one/resists"] {
                try await shop.apus("actors", "keep", kept)
            }
            await #expect(throws: Violation.self) { try await shop.erase("one") }
            try await shop.deployment.settle()
            for (name, expected) in [("kept", ["keep"]), ("resists", ["pause", "resume"])] {
                let run = try await shop.world.get("/v2/actors/basket/one,\(name)").body["run"]
                #expect(run?["steering"]?.array?.compactMap { $0["command"]?.string } == expected)
            }
            #expect(try await shop.status(of: "basket/one,resists") == "waiting")
        }
    }
}
