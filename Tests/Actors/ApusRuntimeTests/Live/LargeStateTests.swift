#if SYSTEM_TIER
import Apus
import ApusProtocol
import Synchronization
import TestTiers
import Testing

@testable import WorkflowTrials

private struct Albums: Registry { let album = Album() }

/// An actor with a large state, of which each turn changes only a small part.
private struct Album: DurableActor {
    struct State: DurableState {
        var count = 0
        var pictures: [String] = (0..<400).map { "picture \($0), which nobody has looked at yet" }
        var zone = "UTC"
    }
    struct Queues: Declarations { let looks = Queue<Int>() }
    struct Actions: Declarations {
        let look = Action<Int, Int> { turn, picture in
            turn.state.recordView(of: picture)
            return turn.state.count
        }
        let clear = Action<NoInput, NoOutput> { turn, _ in turn.state.pictures = [] }
        let refuse = Action<Int, NoOutput> { (turn, picture) -> NoOutput in
            turn.state.recordView(of: picture)
            throw ActorError("closed", "nobody looks at pictures now")
        }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("looks") { loop in
            let look = try await loop.next("look", from: \.looks)
            try await loop.turn("see") { $0.state.recordView(of: look.body) }
        }
    }
}

extension Album.State {
    fileprivate mutating func recordView(of picture: Int) {
        count += 1
        pictures[picture] = "picture \(picture), seen \(count) times"
        zone = "UTC+\(count % 3)"
    }
}

@Suite("Large states", .systemTier)
struct LargeStateTests {
    @Test("W3: changes to a large state survive hibernation and crashes")
    func changesSurviveCrashes() async throws {
        let (seen, _) = try await WorkflowHarness { _ in Albums() }.run { node in
            for picture in [3, 399, 0] { _ = try await node.call("album", "a", "look", "\(picture)") }
            _ = try await node.errorCode("album", "a", .action("refuse", input: Payload("7")))
            for picture in [7, 8] { try await node.send("album", "a", "looks", "\(picture)") }
            _ = try await node.settle("album", "a")
            let long = try await node.describe("album", "a").state
            _ = try await node.call("album", "a", "clear")
            return [long, try await node.describe("album", "a").state]
        }
        #expect(seen[0].contains("picture 7, seen 4 times") && seen[0].contains("picture 8, seen 5 times"))
        #expect(seen[0].contains("picture 3, seen 1 times") && seen[0].contains(#""zone":"UTC+2""#))
        #expect(seen[1] == #"{"count":5,"pictures":[],"zone":"UTC+2"}"#)
    }

    @Test("A turn writes only a delta of a large state, and the state is intact after many deltas")
    func turnWritesOnlyDelta() async throws {
        _ = try await WorkflowHarness { _ in Albums() }.run(.live) { node in
            _ = try await node.call("album", "a", "look", "1")
            let bytes = Mutex(0)
            node.store.afterEachRecord { _, records in bytes.withLock { $0 += records.joined().count } }
            for round in 0..<20 { _ = try await node.call("album", "a", "look", "\(round * 20)") }
            // The average record must be much smaller than the full state, which is about 17,000 bytes.
            #expect((1..<700).contains(bytes.withLock { $0 } / 20))
            for round in 0..<600 { _ = try await node.call("album", "a", "look", "\(round % 400)") }
            let state = try await node.describe("album", "a").state
            try await node.restart()
            #expect(try await node.describe("album", "a").state == state)
            #expect(try await node.call("album", "a", "look", "5") == "622")
            return true
        }
    }
}
#endif
