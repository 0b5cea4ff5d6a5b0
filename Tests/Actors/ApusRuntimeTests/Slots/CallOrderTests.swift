import Apus
import ApusBase
import ApusProtocol
import ApusTesting
import Foundation
import Logging
import TestSupport
import Testing

@testable import ApusExecutor
@testable import ApusRuntime
@testable import WorkflowTrials

@Suite("The order of calls", .timeLimit(.minutes(2)))
struct CallOrderTests {
    private struct Editor: DurableActor {
        struct State: DurableState {
            var edits: [Int] = []
            var wakeCount: Int = 0
        }

        struct Actions: Declarations {
            let edit: Action<Int, [Int]> = .init { turn, number in
                turn.state.edits.append(number)
                return turn.state.edits
            }
        }

        let mayWake: DispatchSemaphore = DispatchSemaphore(value: 0)

        func onWake(_ turn: inout Turn<Self>) {
            if turn.state.wakeCount == 1 { mayWake.wait() }
            turn.state.wakeCount += 1
        }

        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.wait("never") { $0.wakeCount < 0 }
        }
    }

    private struct Editors: Registry { let editor: Editor = Editor() }

    private let editors: Editors = Editors()
    private let replies: ArrivalLog = ArrivalLog()
    private let address: ActorAddress
    private let host: ActorHost

    init() async throws {
        address = try #require(ActorAddress(path: "editor/a"))
        host = ActorHost(
            kinds: try RegistryReader.kinds(of: editors), store: MemoryStore(), clock: ManualClock(),
            settings: HostSettings(shards: 1), logger: Logger(label: "test")
        ) { _ in }
        _ = try await host.perform(ActorRequest(target: address, operation: .create(input: nil)))
        await host.settle()
    }

    private func edit(_ number: Int) {
        let request = ActorRequest(target: address, operation: .action("edit", input: Payload("\(number)")))
        host.submit(request) { [replies] result in
            guard case .success(.output(let edits)) = result else { return }
            replies.note(String(decoding: edits.bytes, as: UTF8.self))
        }
    }

    private func withActor(_ body: @escaping @Sendable (LiveActor) -> Void) async {
        let shard: Shard = host.shards[0]
        await shard.executor.run { shard.liveActors.values.forEach(body) }
    }

    private func expectOrder() async {
        #expect(await eventually { replies.all.count == 2 })
        #expect(replies.all == ["[1]", "[1,2]"])
        host.abandon()
    }

    @Test("A212: a call that arrives as a slow turn ends does not overtake a waiting call")
    func callWaitsBehindSlowTurn() async {
        await withActor { $0.beginTurnWithoutThread(.hook("a slow turn")) }
        edit(1)
        await withActor { actor in
            edit(2)
            actor.endTurnWithoutThread {}
        }
        await expectOrder()
    }

    @Test("A212: a call that loads its actor stays ahead of the calls that arrive during the load")
    func loadingCallStaysFirst() async {
        await withActor { $0.deactivation.hibernate() }
        await host.settle()
        edit(1)
        edit(2)
        await withActor { _ in }
        editors.editor.mayWake.signal()
        await expectOrder()
    }
}
