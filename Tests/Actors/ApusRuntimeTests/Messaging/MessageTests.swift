import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusStorage
import ApusWorkflowCore
import Synchronization
import Testing

@testable import WorkflowTrials

/// Tests messages and calls in three modes: normally, with hibernation at every wait, and with a crash after
/// every record. Actors "c" and "e" share a partition, and actor "a" is in another partition.
@Suite("Messages between actors")
struct MessageTests {
    /// Returns a workflow that runs `body` in actor "a". All other actors record the numbers that they
    /// receive.
    static func script(
        _ body: @escaping @Sendable (inout Workflow<LabActor>) async throws -> Void
    ) -> LabActor.Script {
        { workflow, _ in
            guard workflow.key.parts != ["a"] else { return try await body(&workflow) }
            try await workflow.loop("take") { loop in
                let number = try await loop.next("number", from: \.numbers)
                try await loop.turn("note") { $0.state.notes.append("\(number.body)") }
            }
        }
    }

    static func appendNote(_ text: String, _ name: String, _ workflow: inout Workflow<LabActor>) async throws
    {
        try await workflow.turn(name) { $0.state.notes.append(text) }
    }

    static func noteCount(_ node: HarnessNode<Lab>, _ key: String) async throws -> Int {
        let notes = try await node.call("lab", key, "notes")
        return notes == "[]" ? 0 : notes.split(separator: ",").count
    }

    /// Returns an actor's JSON description, or an empty string if it does not exist.
    static func description(_ node: HarnessNode<Lab>, _ key: String) async throws -> String {
        do {
            guard case .document(let found) = try await node.perform("lab", key, .describe) else { return "" }
            return found.text
        } catch let error as ActorError where error.code == "not_found" { return "" }
    }

    /// Waits until the actor has recorded `count` numbers, and returns them.
    static func waitForNotes(
        _ node: HarnessNode<Lab>, _ count: Int, _ key: String = "e"
    ) async throws -> String {
        try await node.waitFor("\(count) notes of \(key)") {
            try await Self.noteCount(node, key) == count
        }
        return try await node.notes(key)
    }

    @Test("W60: a call runs another actor's action once and returns its result, despite crashes")
    func callRunsActionOnce() async throws {
        let script = Self.script { workflow in
            let first = try await workflow.call("first", \Lab.lab, "e") { $0.add(4) }
            let second = try await workflow.call("second", \Lab.lab, "e") { $0.add(3) }
            let read = try await workflow.call("read", \Lab.lab, "e") { $0.count() }
            let own = try await workflow.call("own", \Lab.lab, "a") { $0.add(1) }
            try await Self.appendNote("\(first) \(second) \(read) \(own)", "note", &workflow)
        }
        try await inAllModes(expecting: ["completed", #"["4 7 7 1"]"#, "7"], script) { node in
            try await node.create()
            return [
                try await node.settledStatus(), try await node.notes(),
                try await node.call("lab", "e", "count"),
            ]
        }
    }

    @Test("W60: a call throws the target's error, or an error for an unknown kind")
    func callThrowsTargetError() async throws {
        let script = Self.script { workflow in
            var seen: [String] = []
            do { try await workflow.call("late", \Lab.lab, "e") { $0.refuse(9) } } catch let error
                as ActorError
            { seen.append("\(error.group).\(error.code) \(error.metadata)") }
            do { try await workflow.call("broken", \Lab.lab, "e") { $0.breakDown(9) } } catch let error
                as ActorError
            { seen.append("\(error.group).\(error.code)") }
            do { try await workflow.call("stranger", \UnknownKinds.stranger, "e") { $0.ask() } } catch let
                error
                as ActorError
            { seen.append("\(error.group).\(error.code)") }
            let text = seen.joined(separator: ", ")
            try await Self.appendNote(text, "note", &workflow)
        }
        let errors =
            #"user.too_late [\"hour\": \"23\"], internal.internal_error, "#
            + "actor.kind_not_found"
        try await inAllModes(expecting: ["completed", "[\"\(errors)\"]", "0"], script) { node in
            try await node.create()
            return [
                try await node.settledStatus(), try await node.notes(),
                try await node.call("lab", "e", "count"),
            ]
        }
    }

    @Test("W60: messages from a run and its turns arrive exactly once and in order")
    func messagesArriveOnceInOrder() async throws {
        let script = Self.script { workflow in
            for number in 0..<3 {
                try await workflow.send("send \(number)", number, to: \.numbers, of: \Lab.lab, "e")
                try await workflow.turn("turn \(number)") { turn in
                    turn.send(10 + number, to: \.numbers, of: \Lab.lab, "e")
                    turn.send(20 + number, to: \.numbers, of: \Lab.lab, "e")
                    turn.send(30 + number, to: \.numbers, of: \Lab.lab, "c")
                }
            }
        }
        try await inAllModes(
            expecting: [
                "completed", #"["0","10","20","1","11","21","2","12","22"]"#, #"["30","31","32"]"#,
            ], script
        ) { node in
            try await node.create()
            return [
                try await node.settledStatus(), try await Self.waitForNotes(node, 9),
                try await Self.waitForNotes(node, 3, "c"),
            ]
        }
    }

    @Test("W20, W60: a failed turn sends no messages, but a turn that destroys its actor does")
    func failedTurnSendsNoMessages() async throws {
        try await inAllModes(expecting: ["user.unlucky", #"["1","2"]"#], Self.script { _ in }) { node in
            let refused = try await node.errorCode("lab", "c", .action("tell", input: Payload("13")))
            _ = try await node.call("lab", "c", "tell", "1")
            _ = try await node.call("lab", "c", "farewell", "2")
            return [refused ?? "", try await Self.waitForNotes(node, 2)]
        }
    }

    @Test("W60: an undeliverable message is returned and stored, and does not block later ones")
    func undeliverableMessageIsReturned() async throws {
        let script = Self.script { workflow in
            let large = String(repeating: "x", count: 65)
            try await workflow.send("large", large, to: \.jobs, of: \OtherProgram.lab, "e")
            try await workflow.send("stranger", 1, to: \.knocks, of: \UnknownKinds.stranger, "e")
            try await workflow.send("last", 7, to: \.numbers, of: \Lab.lab, "e")
        }
        try await inAllModes(expecting: [#"["7"]"#, "true", "true", "true"], script) { node in
            try await node.create()
            let numbers = try await Self.waitForNotes(node, 1)
            var text = ""
            try await node.waitFor("both came back") {
                text = try await Self.description(node, "a")
                return text.contains(#""undelivered":{"count":2"#)
            }
            return [
                numbers, "\(text.contains("message.too_large"))", "\(text.contains("actor.kind_not_found"))",
                "\(text.contains(#""to":"stranger/e","queue":"knocks","body":1"#))",
            ]
        }
    }

    @Test("W32, W60: a call returns nil after its timeout, and a late response is ignored")
    func timedOutCallReturnsNil() async throws {
        let script = Self.script { workflow in
            let none = try await workflow.call("none", \Lab.lab, "e", within: .zero) { $0.add(1) }
            let some = try await workflow.call("some", \Lab.lab, "e", within: .seconds(60)) { $0.add(1) }
            try await Self.appendNote("\(none == nil) \(some ?? 0)", "note", &workflow)
        }
        try await inAllModes(expecting: ["completed", #"["true 2"]"#, "2"], script) { node in
            try await node.create()
            return [
                try await node.settledStatus(), try await node.notes(),
                try await node.call("lab", "e", "count"),
            ]
        }
    }

    @Test("A31, W60: a message to another actor respects its delay and deduplication key")
    func messageOptionsApply() async throws {
        let script = Self.script { workflow in
            try await workflow.turn("send") { turn in
                turn.send(1, to: \.numbers, of: \Lab.lab, "e", delay: .seconds(50))
                turn.send(2, to: \.numbers, of: \Lab.lab, "e", deduplicationKey: "k")
                turn.send(3, to: \.numbers, of: \Lab.lab, "e", deduplicationKey: "k")
            }
            try await workflow.send("last", 4, to: \.numbers, of: \Lab.lab, "e", deduplicationKey: "k")
        }
        try await inAllModes(expecting: [#"["2"]"#, #"["2","1"]"#], script) { node in
            try await node.create()
            _ = try await node.settledStatus()
            let early = try await Self.waitForNotes(node, 1)
            node.clock.advance(by: .seconds(60))
            return [early, try await Self.waitForNotes(node, 2)]
        }
    }

    @Test("W60: a full queue accepts the messages of other actors")
    func fullQueueDelaysMessages() async throws {
        let script: LabActor.Script = { workflow, _ in
            guard workflow.key.parts != ["a"] else {
                return try await workflow.turn("send") { turn in
                    for number in 0..<12 { turn.send("\(number)", to: \.jobs, of: \Lab.lab, "e") }
                }
            }
            _ = try await workflow.next("start", from: \.numbers)
            try await workflow.loop("take") { loop in
                let job = try await loop.next("job", from: \.jobs)
                try await loop.turn("note") { $0.state.notes.append(job.body) }
            }
        }
        try await inAllModes(expecting: #"["0","1","2","3","4","5","6","7","8","9","10","11"]"#, script) {
            node in
            try await node.create()
            try await node.waitFor("all are queued") {
                try await Self.description(node, "e").contains(#""jobs":12"#)
            }
            try await node.send("lab", "e", "numbers", "1")
            try await node.waitFor("all have come") {
                node.clock.advance(by: .seconds(1))
                return try await Self.noteCount(node, "e") == 12
            }
            return try await node.notes("e")
        }
    }

    @Test("W60: a message to a full queue is returned only if no run can read it")
    func messageToFullQueueIsReturned() async throws {
        let script: LabActor.Script = { workflow, _ in
            switch workflow.key.parts {
            case ["a"]:
                try await workflow.turn("send") { turn in
                    for number in 0..<7 { turn.send("\(number)", to: \.jobs, of: \Lab.lab, "e") }
                    for number in 0..<7 { turn.send("\(number)", to: \.jobs, of: \Lab.lab, "c") }
                }
            case ["e"]: break
            default: _ = try await workflow.next("never", from: \.asks)
            }
        }
        try await inAllModes(expecting: [true, false], script) { node in
            try await node.create("e")
            _ = try await node.settledStatus("e")
            try await node.create()
            var text = ""
            try await node.waitFor("two came back") {
                node.clock.advance(by: .seconds(10))
                text = try await Self.description(node, "a")
                return text.contains(#""undelivered":{"count":2"#)
            }
            return [text.contains("\"body\":\"5\""), text.contains("\"body\":\"4\"")]
        }
    }

    @Test("W60: a response to a destroyed actor is dropped, and later calls succeed")
    func responseToDestroyedActorIsDropped() async throws {
        let script = Self.script { workflow in
            _ = try await workflow.call("first", \Lab.lab, "e") { $0.add(4) }
        }
        // The caller is created twice, and each of its runs must add 4 exactly once.
        try await inAllModes(expecting: "8", script) { node in
            try await node.create()
            try await node.waitFor("e was called") {
                // Advance time to trigger a resend, in case the message arrived before its partition was
                // served.
                node.clock.advance(by: .milliseconds(50))
                return try await node.call("lab", "e", "count") == "4"
            }
            // The caller may be destroyed before or after the response arrives.
            _ = try await node.perform("lab", "a", .destroy)
            try await node.create()
            _ = try await node.settledStatus()
            return try await node.call("lab", "e", "count")
        }
    }

    @Test("W60, A11: a run can call asynchronous actions, whose turns run exactly once")
    func runCallsAsyncActions() async throws {
        let script = Self.script { workflow in
            try await workflow.send("before", 1, to: \.numbers, of: \Lab.lab, "e")
            let some = try await workflow.call("some", \Lab.lab, "e") { $0.slow(4) }
            var code = ""
            do { try await workflow.call("fails", \Lab.lab, "e") { $0.slow(13) } } catch let error
                as ActorError
            { code = error.code }
            let none = try await workflow.call("none", \Lab.lab, "e", within: .zero) { $0.slow(5) }
            try await Self.appendNote("\(some) \(code) \(none == nil)", "note", &workflow)
        }
        try await withoutCrashes(expecting: ["completed", #"["4 unlucky true"]"#, #"["1"]"#], script) {
            node in
            try await node.create()
            let status = try await node.settledStatus()
            try await node.waitFor("the abandoned call has ended") {
                try await node.call("lab", "e", "count") == "222"
            }
            try await node.waitFor("no stored call remains") {
                (0..<4).allSatisfy {
                    node.store.items(of: .partition, in: PartitionID($0), space: .call).isEmpty
                }
            }
            return [status, try await node.notes(), try await Self.waitForNotes(node, 1)]
        }
    }

    @Test("W60: a response to an actor that cannot be loaded is kept for a later deployment")
    func responseToUnloadableActorIsKept() async throws {
        let script = Self.script { workflow in
            let sum = try await workflow.call("slow", \BarrierOnly.barrier, "g") { $0.pass() }
            try await Self.appendNote("\(sum)", "note", &workflow)
        }
        let barrier = Barrier()
        try await runLive(script) { node in
            try node.deploy(BarrierAndLab(barrier: barrier, lab: LabActor(log: node.effects, script)))
            try await node.create()
            try await node.waitFor("the barrier is asked") { barrier.isAsked }
            // Deploy a program that lacks the caller's kind. Do so before the action's first change.
            try node.deploy(BarrierOnly(barrier: barrier))
            barrier.open()
            try await node.waitFor("the answer is kept") { try Self.hasResponse(node.store) }
            try node.deploy(BarrierAndLab(barrier: barrier, lab: LabActor(log: node.effects, script)))
            #expect(try await node.settledStatus() == "completed")
            #expect(try await node.notes() == #"["7"]"#)
            #expect(try await node.call("barrier", "g", "count") == "1")
            return 0
        }
    }

    /// Whether the history of "a" contains the response to a call.
    private static func hasResponse(_ store: MemoryStore) throws -> Bool {
        let address = ActorAddress(kind: try ActorKind("lab"), key: try ActorKey(["a"]))
        let partition = store.identity.ring.partition(of: address)
        guard let actor = store.actor(at: address, in: partition) else { return false }
        return try store.items(of: actor.id, in: partition, space: .history).contains { item in
            if case .call(_, _, .answered) = try HistoryEntry.decode(item.body).operation {
                true
            } else {
                false
            }
        }
    }

    @Test("A11: an asynchronous action calls other actors")
    func asyncActionCallsOtherActors() async throws {
        try await inAllModes(expecting: ["0", "user.unlucky"], Self.script { _ in }) { node in
            let sum = try await node.call("lab", "c", "gather", #"["d","e"]"#)
            let refused = try await node.errorCode("lab", "c", .action("gather", input: Payload(#"["bad"]"#)))
            return [sum, refused ?? ""]
        }
    }

    @Test("W60: the history lists messages, calls and their outcomes")
    func historyListsMessagesAndCalls() async throws {
        let script = Self.script { workflow in
            try await workflow.send("send", 1, to: \.numbers, of: \Lab.lab, "e")
            _ = try await workflow.call("call", \Lab.lab, "e", within: .seconds(60)) { $0.add(2) }
            do { try await workflow.call("refused", \Lab.lab, "e") { $0.refuse(9) } } catch is ActorError {}
        }
        try await runLive(script) { node in
            try await node.create()
            #expect(try await node.settledStatus() == "completed")
            let text = try await node.history("lab", "a")
            for part in [
                #""kind":"send""#, #""to":"lab/e""#, #""kind":"call""#, #""value":2"#, #""status":"failed""#,
                "too_late: the door is closed", #""deadline":"#,
            ] { #expect(text.contains(part), "\(part) in \(text)") }
            return 0
        }
    }
}

/// An actor whose asynchronous action waits until the test opens the barrier.
final class Barrier: DurableActor {
    struct State: DurableState { var count = 0 }
    struct Actions: Declarations {
        let count = Query<Int> { $0.state.count }
        let pass = AsyncAction<NoInput, Int> { context -> Int in
            context.definition.live.withLock { $0.isAsked = true }
            while !context.definition.live.withLock({ $0.isOpen }) { await Task.yield() }
            try await context.turn { $0.state.count += 1 }
            return 7
        }
    }
    private let live = Mutex((isAsked: false, isOpen: false))
    var isAsked: Bool { live.withLock { $0.isAsked } }
    func open() { live.withLock { $0.isOpen = true } }
}

struct BarrierOnly: Registry {
    var barrier = Barrier()
}

struct BarrierAndLab: Registry {
    var barrier = Barrier()
    var lab = LabActor(log: EffectLog()) { _, _ in }
}

/// Kinds that no test node registers.
struct UnknownKinds: Registry {
    let stranger = UnknownActor()
}

/// Another program's declaration of a kind that the nodes have.
struct OtherProgram: Registry {
    let lab: UnknownActor = UnknownActor()
}

struct UnknownActor: DurableActor {
    struct Queues: Declarations {
        let knocks = Queue<Int>()
        let jobs: Queue<String> = Queue()
    }
    struct Actions: Declarations { let ask = Query<Int> { _ in 1 } }
}
