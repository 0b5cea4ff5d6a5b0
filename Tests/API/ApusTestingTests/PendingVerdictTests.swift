#if SYSTEM_TIER
import Apus
import ApusBase
import ApusClient
import ApusProtocol
import ApusRuntime
import ApusWorkflowCore
import Synchronization
import TestTiers
import Testing

@testable import ApusTesting

private typealias Flow = Workflow<Subject>

/// A workflow in two releases. Its second argument is true in the later release.
private struct Change: Sendable {
    let name: String
    /// Whether the check names this change as not checked, so that it passes although the effects differ.
    let isUnchecked: Bool
    let body: @Sendable (inout Flow, Bool) async throws -> Void

    init(
        _ name: String, isUnchecked: Bool = false,
        _ body: @escaping @Sendable (inout Flow, Bool) async throws -> Void
    ) {
        self.name = name
        self.isUnchecked = isUnchecked
        self.body = body
    }
}

/// Executes the change that its key names. The variant `control` keeps the earlier release.
private struct Subject: DurableActor {
    struct State: DurableState { var effects: [String] = [] }
    struct Queues: Declarations { let go = Queue<Bool>(), other = Queue<Bool>(), noise = Queue<Bool>() }
    var isDeployed = false

    func run(_ workflow: inout Flow) async throws {
        let key = workflow.key.parts
        guard let change = changes.first(where: { $0.name == key[0] }) else {
            return try await workflow.wait()
        }
        try await change.body(&workflow, isDeployed && key[1] != "control")
        try await workflow.note("end")
    }
}

private struct Subjects: Registry { var subject = Subject() }

extension Workflow where Definition == Subject {
    /// Records an effect with its time.
    fileprivate mutating func note(_ effect: String) async throws {
        try await turn(effect) { $0.state.effects.append("\(effect) at \($0.now.rawValue / 60_000_000)") }
    }

    fileprivate mutating func wait(
        _ name: String = "wait", hours: Int? = nil, isOther: Bool = false
    ) async throws {
        guard let hours else {
            _ = try await next(name, from: isOther ? \.other : \.go)
            return
        }
        _ = try await next(name, from: isOther ? \.other : \.go, within: .hours(hours))
    }

    fileprivate mutating func guarded(_ isNew: Bool) async throws {
        if isNew, try await version("guard", latest: 2) > 1 { try await note("new") }
    }

    fileprivate mutating func failing(retries: Int?, minutes: Int = 4) async throws {
        let policy = RetryPolicy(
            retries: retries, initial: .minutes(minutes), factor: 1, cap: .minutes(minutes))
        try? await step("flaky", retry: policy) { () -> Void in
            if StepAttempt.current?.number ?? 0 < 9 { throw Outage() }
        }
    }

    fileprivate mutating func awaitChild(_ key: String = "idle", hours: Int? = nil) async throws {
        guard let hours else { return try await awaitRun("child", \Subjects.subject, key) }
        _ = try await awaitRun("child", \Subjects.subject, key, within: .hours(hours))
    }
}

private struct Outage: Error {}
private let waiting = Branch<Subject, NoOutput>("waiting") { try await $0.wait() }
private let sleeping = Branch<Subject, NoOutput>("sleeping") { try await $0.sleep("nap", for: .hours(1)) }
private let unserved = RemoteTask<Int, Int>("unserved")

private let changes: [Change] = [
    // A wait without a timeout.
    Change("unchanged") { run, _ in try await run.wait() },
    Change("version before wait") { run, isNew in
        try await run.guarded(isNew)
        try await run.wait()
    },
    Change("version before fresh loop") { run, isNew in
        try await run.guarded(isNew)
        try await run.loop("loop") { loop -> LoopStep<NoOutput> in
            try await loop.guarded(isNew)
            try await loop.wait()
            return .done
        }
    },
    Change("operation before wait") { run, isNew in
        if isNew { try await run.note("new") }
        try await run.wait()
    },
    Change("removed wait") { run, isNew in if !isNew { try await run.wait() } },
    Change("declared removal of wait") { run, isNew in
        if isNew { try await run.removed("wait", was: .next) } else { try await run.wait() }
    },
    Change("wait becomes sleep") { run, isNew in
        if isNew { try await run.sleep("wait", for: .hours(1)) } else { try await run.wait() }
    },
    Change("other queue") { try await $0.wait(isOther: $1) },
    Change("added timeout") { try await $0.wait(hours: $1 ? 1 : nil) },
    // A wait with a timeout.
    Change("changed timeout") { try await $0.wait(hours: $1 ? 3 : 1) },
    Change("removed timeout") { try await $0.wait(hours: $1 ? nil : 1) },
    Change("other queue with timeout") { try await $0.wait(hours: 3, isOther: $1) },
    Change("renamed wait with timeout") { try await $0.wait($1 ? "new" : "old", hours: 1) },
    Change("declared removal of wait with timeout") { run, isNew in
        if isNew { try await run.removed("wait", was: .next) } else { try await run.wait(hours: 1) }
    },
    Change("message filter", isUnchecked: true) { run, isNew in
        _ = try await run.next("wait", from: \.go) { _ in !isNew }
    },
    // A recorded operation that is replayed in another form.
    Change("batch becomes single wait") { run, isNew in
        try await run.turn("fill") { for _ in 0..<3 { $0.send(true, to: \.other) } }
        if isNew {
            try await run.wait("take", isOther: true)
        } else {
            _ = try await run.batch("take", from: \.other, upTo: 3)
        }
        try await run.wait()
    },
    Change("smaller batch") { run, isNew in
        try await run.turn("fill") { for _ in 0..<3 { $0.send(true, to: \.other) } }
        let count = try await run.batch("take", from: \.other, upTo: isNew ? 1 : 3).count
        try await run.wait()
        try await run.note("\(count)")
    },
    Change("time after declared removal") { run, isNew in
        if isNew {
            try await run.removed("nap", was: .sleep)
        } else {
            try await run.sleep("nap", for: .minutes(5))
        }
        let time = run.now.rawValue / 60_000_000
        try await run.wait()
        try await run.note("\(time)")
    },
    // A sleep.
    Change("changed sleep") { try await $0.sleep("nap", for: .hours($1 ? 3 : 1)) },
    Change("removed sleep") { run, isNew in if !isNew { try await run.sleep("nap", for: .hours(1)) } },
    Change("declared removal of sleep") { run, isNew in
        if isNew {
            try await run.removed("nap", was: .sleep)
        } else {
            try await run.sleep("nap", for: .hours(1))
        }
    },
    // A step between attempts, and a queued step.
    Change("same retry limit") { run, _ in try await run.failing(retries: 5) },
    Change("exhausted retry limit") { try await $0.failing(retries: $1 ? 1 : nil) },
    Change("no retry after a long delay") { try await $0.failing(retries: $1 ? 0 : nil, minutes: 60) },
    Change("lowered retry limit") { try await $0.failing(retries: $1 ? 5 : nil) },
    Change("raised retry limit") { try await $0.failing(retries: $1 ? 7 : 5) },
    Change("retry delay", isUnchecked: true) { try await $0.failing(retries: 5, minutes: $1 ? 9 : 4) },
    Change("declared removal of retrying step") { run, isNew in
        if isNew { try await run.removed("flaky", was: .step) } else { try await run.failing(retries: 5) }
    },
    Change("version before remote step") { run, isNew in
        try await run.guarded(isNew)
        _ = try await run.step("job", on: unserved, input: 1)
    },
    // A call, here to a run that never ends.
    Change("added call timeout") { try await $0.awaitChild(hours: $1 ? 1 : nil) },
    Change("changed call timeout") { try await $0.awaitChild(hours: $1 ? 3 : 1) },
    Change("removed call timeout") { try await $0.awaitChild(hours: $1 ? nil : 1) },
    // An open join or race.
    Change("unchanged race") { run, _ in _ = try await run.race("fork", waiting, sleeping) },
    Change("unchanged stoppable work") { run, _ in
        try await run.run("fork", until: \.other) { try await $0.wait() }
    },
    Change("added branch") { run, isNew in
        _ = isNew ? try await run.race("fork", waiting, sleeping) : try await run.race("fork", waiting)
    },
    Change("removed branch") { run, isNew in
        if isNew {
            _ = try await run.join("fork", sleeping)
        } else {
            _ = try await run.join("fork", waiting, sleeping)
        }
    },
    Change("join becomes race") { run, isNew in
        if isNew {
            _ = try await run.race("fork", waiting, sleeping)
        } else {
            _ = try await run.join("fork", waiting, sleeping)
        }
    },
    Change("version in branches") { run, isNew in
        try await run.forEach("fork", over: [true, false]) { branch, waits in
            try await branch.guarded(isNew)
            if waits { try await branch.wait() }
        }
    },
    Change("operation in finished branch") { run, isNew in
        try await run.forEach("fork", over: [true, false]) { branch, waits in
            if waits { try await branch.wait() } else if isNew { try await branch.note("new") }
        }
    },
    Change("version in large join") { run, isNew in
        try await run.forEach("fork", over: Array(0..<65)) { branch, item in
            if item == 0 { try await branch.guarded(isNew) }
            try await branch.wait()
        }
    },
    Change("concurrency of join", isUnchecked: true) { run, isNew in
        _ = try await run.join("fork", limit: isNew ? 2 : 1, waiting, sleeping)
    },
]

/// Waits with a condition for a message whose type differs between releases.
private struct Picker<Body: Codable & Sendable>: DurableActor {
    struct Queues: Declarations { let mail = Queue<Body>() }

    func run(_ workflow: inout Workflow<Self>) async throws -> Bool {
        try await workflow.sleep("nap", for: .hours(1))
        return try await workflow.next("pick", from: \.mail, within: .hours(1)) { _ in true } != nil
    }
}

private struct Pickers<Body: Codable & Sendable>: Registry { let picker = Picker<Body>() }

@Suite("The deploy check's verdicts for pending operations", .systemTier, .timeLimit(.minutes(3)))
struct PendingVerdictTests {
    @Test(
        "W106 to W108: a change passes exactly if the run has the same effects, whenever its actor wakes")
    func verdictsAreTrue() async throws {
        let node = try await TestNode(Subjects(), timeout: .seconds(120))
        let variants = ["control", "quiet", "woken", "paused"]
        let next = Subjects(subject: Subject(isDeployed: true))
        try await node.client.subject("idle").create()
        for change in changes {
            for variant in variants { try await node.client.subject(change.name, variant).create() }
        }
        try await node.advance(by: .minutes(10))
        for change in changes {
            try await node.client.subject(change.name, "paused").steer(.pause(reason: ""))
        }
        var verdicts: [String: [[DeployFinding]]] = [:]
        for variant in ["control", "quiet", "paused"] {
            let paths = changes.map { node.client.subject($0.name, variant).address.description }
            verdicts[variant] = try await node.check(paths, with: next)
        }
        try await node.settle()
        try node.deploy(next)
        for change in changes { try await node.client.subject(change.name, "paused").steer(.resume) }
        try await node.advance(by: .minutes(1))
        // A run that has ended rejects messages.
        for change in changes {
            _ = try? await node.client.subject(change.name, "woken").send(true, to: \.noise)
        }
        try await node.advance(by: .hours(2))
        for change in changes {
            for variant in variants {
                _ = try? await node.client.subject(change.name, variant).send(true, to: \.go)
            }
        }
        try await node.advance(by: .hours(2))
        for (index, change) in changes.enumerated() {
            var outcomes: [[String]] = []
            for variant in variants {
                let end = try await node.client.subject(change.name, variant).snapshot()
                outcomes.append(end.state.effects + [end.run?.status ?? ""])
            }
            let isSame = Set(outcomes).count == 1
            let found = verdicts["quiet"]?[index] ?? []
            let passes = found.allSatisfy { $0.severity == .warning }
            let comment: Comment = "\(change.name): \(outcomes), \(found.map(\.reason))"
            #expect(change.isUnchecked ? passes && !isSame : passes == isSame, comment)
            #expect(
                verdicts["paused"]?[index] == found && verdicts["control"]?[index] == [], comment)
            #expect(!found.contains { $0.inRollback.reason.contains("`version`") }, comment)
        }
    }

    @Test(
        "W106: a wait that release 0.4 stored is recognized, except after a crash",
        arguments: [WakeTime.never, .interrupted])
    func earlierWaitIsRecognized(wake: WakeTime) throws {
        var core = RunCore(
            RunRecord(status: .waiting, since: 1, detail: "a message in \"go\"", startedAt: 1), wake: wake)
        core.begin()
        let before = core.hasPassed("before", in: .root)
        _ = try core.visit("wait", kind: .next, in: .root)
        let after = core.hasPassed("after", in: .root)
        #expect(before == (wake == .never) && !after)
    }

    @Test("W106: a pause or a backup stores the position of a run in memory", arguments: [true, false])
    func positionInMemoryIsStored(pauses: Bool) async throws {
        let node = try await TestNode(Subjects())
        let next = Subjects(subject: Subject(isDeployed: true))
        let guarded = node.client.subject("version before wait", "a")
        let changed = node.client.subject("other queue", "a")
        for actor in [guarded, changed] { try await actor.create() }
        try await node.settle()
        #expect(
            try await node.check("\(changed.address)", with: next).map(\.severity) == [.undecided("wait")])
        if pauses {
            try await guarded.steer(.pause(reason: ""))
        } else {
            _ = await node.restartableHost.instance.host.pauseIncomingMessages(for: .milliseconds(1))
        }
        try await node.settle()
        try node.deploy(next)
        if pauses { try await guarded.steer(.resume) }
        try await guarded.send(true, to: \.go)
        try await node.settle()
        #expect(try await guarded.snapshot().state.effects.map { $0.prefix(3) } == ["end"])
    }

    @Test("W7: a wait with a condition stalls at a message that it cannot decode, and resumes after a deploy")
    func conditionDoesNotSkipUndecodableMessage() async throws {
        let node = try await TestNode(Pickers<String>())
        try await node.client.picker("a").send("text", to: \.mail)
        let earlier = try await node.deploy(switchingTo: Pickers<Int>())
        try await earlier.advance(by: .hours(3))
        #expect(try await earlier.client.picker("a").snapshot().run?.status == "stalled")
        #expect(try await earlier.deploy(switchingTo: Pickers<String>()).client.picker("a").awaitRun())
    }

    @Test("W109: earlier code does not continue an operation behind a `version`", arguments: [true, false])
    func rollbackWaitsAtVersion(isRace: Bool) async throws {
        @Sendable func workflow(isLater: Bool) -> ClosureActor.Body {
            { workflow in
                if isLater { _ = try await workflow.version("guard", latest: 2) }
                let nap = Branch<ClosureActor, NoOutput>("nap") { try await $0.sleep("nap", for: .hours(1)) }
                if isRace, isLater {
                    _ = try await workflow.race(
                        "race", nap, Branch("long") { try await $0.sleep("nap", for: .hours(9)) })
                } else if isRace {
                    _ = try await workflow.race(
                        "race", nap, Branch("short") { try await $0.sleep("nap", for: .hours(1)) })
                } else {
                    try await workflow.sleep("nap", for: .hours(1))
                }
                try await workflow.turn("note") { $0.state.notes = ["end"] }
            }
        }
        let node = try await TestNode.running(workflow(isLater: true))
        try await node.settle()
        try node.deploy(.init(workflow(isLater: false)))
        try await node.advance(by: .hours(2))
        let run = try await node.settledSnapshot().run
        #expect(run?.status == "stalled" && run?.reason?.contains("version guard") == true)
        try node.deploy(.init(workflow(isLater: true)))
        try await node.advance(by: .minutes(1))
        #expect(try await node.settledSnapshot().state.notes == ["end"])
    }

    @Test("W109: a finding names a skipped `version`, and not the unchanged wait", arguments: [true, false])
    func skippedVersionIsNamed(hasStep: Bool) async throws {
        @Sendable func workflow(isLater: Bool) -> ClosureActor.Body {
            { workflow in
                if isLater { _ = try await workflow.version("guard", latest: 2) }
                if hasStep { try await workflow.step("work") {} }
                _ = try await workflow.next("wait", from: \.go)
            }
        }
        let node = try await TestNode.running(workflow(isLater: true))
        try await node.advance(by: .minutes(10))
        let found = try await node.check("job/a", with: ClosureRegistry<Bool>(workflow(isLater: false)))
        let cause = #"the history of the run also has "version guard", which the code skips"#
        #expect(found.map { $0.inRollback.reason.hasPrefix(cause) } == [true], "\(found)")
    }

    @Test("A check reports a duplicate name, but not the names that code repeats after it catches any error")
    func duplicateNameIsReported() async throws {
        let retrying: ClosureActor.Body = { workflow in
            try await workflow.step("work") {}
            for _ in 0..<3 where (try? await workflow.next("wait", from: \.go)) != nil { return }
        }
        let duplicating: ClosureActor.Body = { workflow in
            for _ in 0..<2 { try await workflow.step("work") {} }
        }
        let node = try await TestNode.running(retrying)
        try await node.advance(by: .minutes(10))
        #expect(try await node.check("job/a", with: ClosureRegistry<Bool>(retrying)).isEmpty)
        let found = try await node.check("job/a", with: ClosureRegistry<Bool>(duplicating))
        #expect(found.map { $0.reason.contains(#""work" is used twice"#) } == [true], "\(found)")
    }

    @Test("Code that catches any error and repeats a name is compensated when its run is cancelled")
    func repeatedNameDoesNotBlockCompensation() async throws {
        let compensations = Atomic<Int>(0)
        let node = try await TestNode.running { workflow in
            try await workflow.reversible("work", input: NoInput()) { _, _ in
                1
            } rollback: { _, _ in
                compensations.add(1, ordering: .relaxed)
            }
            for _ in 0..<3 where (try? await workflow.next("wait", from: \.go)) != nil { return }
        }
        #expect(try await node.settledSnapshot().run?.status == "waiting")
        try await node.job.steer(.cancel(rollback: true))
        let status = try await node.settledSnapshot().run?.status
        let count = compensations.load(ordering: .relaxed)
        #expect(status == "cancelled" && count == 1)
    }

    @Test("W108: a rollback changes a retry limit only for the runs that have woken under the later release")
    func retryLimitIsAdoptedAtWake() async throws {
        let earlier = Subjects()
        let later = Subjects(subject: Subject(isDeployed: true))
        let node = try await TestNode(earlier)
        let actors = ["quiet", "woken"].map { node.client.subject("no retry after a long delay", $0) }
        for actor in actors { try await actor.create() }
        try await node.advance(by: .minutes(10))
        let paths = actors.map(\.address.description)
        let forward = try await node.check(paths[0], with: later)
        #expect(forward.map { $0.reason.contains("fails without another attempt") } == [true], "\(forward)")
        try node.deploy(later)
        try await actors[1].send(true, to: \.noise)
        try await node.advance(by: .minutes(10))
        let found = try await node.check(paths, with: earlier)
        #expect(found.map { $0.map(\.inRollback.severity) } == [[], [.undecided("flaky")]])
    }

    @Test("A step that a deploy limits to one attempt fails with its last error")
    func singleAttemptKeepsLastError() async throws {
        @Sendable func workflow(_ retry: RetryPolicy) -> ClosureActor.Body {
            { workflow in
                do {
                    try await workflow.step("flaky", retry: retry) { () -> Void in throw Outage() }
                } catch let failure as StepFailure {
                    try await workflow.turn("note") { $0.state.notes = [failure.type] }
                }
            }
        }
        let node = try await TestNode.running(workflow(.forever))
        try await node.settle()
        try node.deploy(.init(workflow(.never)))
        try await node.advance(by: .minutes(1))
        #expect(try await node.settledSnapshot().state.notes.map { $0.hasSuffix("Outage") } == [true])
    }
}
#endif
