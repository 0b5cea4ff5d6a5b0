// The program that the members of the stored clusters ran.
// The README of the parent folder describes their data.
import Apus
import ApusNode

enum ClusterMember: ReleasedProgram {
    /// Marks new work. The release that wrote the archive used "old".
    static let deploy: String = "new"

    struct Wallet: DurableActor {
        struct Transfer: Codable, Sendable {
            var id: String
            var recipient: String
        }

        struct State: DurableState {
            var sent: [String] = []
            /// Has `ID DEPLOY` for each credit, so a lost or repeated credit shows.
            var received: [String] = []
        }

        struct Queues: Declarations {
            let credits: Queue<String> = Queue()
        }

        struct Actions: Declarations {
            let pay: Action<Transfer, NoOutput> = Action { turn, transfer in
                turn.state.sent.append(transfer.id)
                turn.send(transfer.id, to: \.credits, of: \Kinds.wallet, transfer.recipient)
            }
            let credit: Action<String, Int> = Action { turn, id in
                turn.state.received.append("\(id) \(deploy)")
                return turn.state.received.count
            }
        }

        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.loop("credits") { loop in
                let credit = try await loop.next("wait", from: \.credits)
                try await loop.turn("book") { turn in turn.state.received.append("\(credit.body) \(deploy)") }
            }
        }
    }

    /// Waits for the name of a wallet, and credits that wallet with a call.
    struct Order: DurableActor {
        struct State: DurableState {
            var lines: [String] = []
        }

        struct Queues: Declarations {
            let recipients: Queue<String> = Queue()
        }

        func run(_ workflow: inout Workflow<Self>) async throws {
            let id: String = workflow.key.parts[0]
            let reservation: String = try await workflow.step("reserve") { "reserved \(deploy)" }
            let recipient: String = try await workflow.next("recipient", from: \.recipients).body
            try await workflow.call("credit", \Kinds.wallet, recipient) { $0.credit(id) }
            try await workflow.turn("end") { turn in turn.state.lines += [reservation, "credited \(deploy)"] }
        }
    }

    struct Kinds: Registry {
        let wallet: Wallet = Wallet()
        let order: Order = Order()
    }

    static let environment: [String: String] = [:]

    static func serve() async throws { try await ApusNode.run(Kinds()) }

    static func check() { expect(false, "ReleasedCluster checks this program's data") }
}
