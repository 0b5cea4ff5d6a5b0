#if SYSTEM_TIER
import ApusActorCore
import ApusBase
import ApusClient
import ApusProtocol
import ApusRuntime
import ApusWorkflowCore
import Foundation
import Synchronization
import TestTiers
import Testing

@testable import Apus
@testable import ApusTesting

/// A release's version of a stored type. `meaning` is what the code computes from a value.
private protocol Quote: Codable, Sendable {
    static var erased: [String] { get }
    var meaning: String { get }
}

extension Quote {
    static var erased: [String] { [] }
}

private enum Plan: String, Codable { case free, pro }

private struct Original: Quote {
    var cents = 1_000, discount: Int? = 300, plan = Plan.pro, note = "gift"
    var meaning: String { "\(cents - (discount ?? 0)) \(plan)" }
}

private protocol Priced: Quote {
    var cents: Int { get }
    var discount: Int? { get }
}

extension Priced {
    var meaning: String { "\(cents - (discount ?? 0)) pro" }
}

private struct AddedOptional: Priced { var cents: Int, discount: Int?, plan: Plan, note: String, tax: Int? }
private struct AddedRequired: Priced { var cents: Int, discount: Int?, plan: Plan, note: String, tax: Int }
private struct AddedDefault: Priced, Defaulted {
    var cents = 0, discount: Int?, plan = Plan.free, note = "", tax = 0
}
private struct Dropped: Priced { var cents: Int, discount: Int?, plan: Plan }
private struct Retyped: Priced { var cents: Int, discount: Int?, plan: Plan, note: Int }

private struct Removed: Priced, DurableState {
    static let erased = ["note"]
    static let propertyChanges: [PropertyChange] = [.removed("note")]
    var cents = 0, discount: Int?, plan = Plan.free
}

private struct Renamed: Priced {
    var cents: Int, rebate: Int?, plan: Plan, note: String
    var discount: Int? { rebate }
}

private struct RenamedWithKeys: Priced {
    enum CodingKeys: String, CodingKey { case cents, rebate = "discount", plan, note }
    var cents: Int, rebate: Int?, plan: Plan, note: String
    var discount: Int? { rebate }
}

private struct AddedCase: Priced {
    enum Plan: String, Codable { case free, pro, team }
    var cents: Int, discount: Int?, plan: Plan, note: String
}

private struct RemovedCase: Priced {
    enum Plan: String, Codable { case free }
    var cents: Int, discount: Int?, plan: Plan, note: String
}

private struct Moved: Priced {
    struct Terms: Codable { var discount: Int? }
    var cents: Int, terms: Terms?, plan: Plan, note: String
    var discount: Int? { terms?.discount }
}

/// Reads a removed enum case as a fallback, instead of failing.
private struct FallbackCase: Quote {
    enum Plan: String, Codable {
        case free
        init(from decoder: any Decoder) throws { self = Plan(rawValue: try String(from: decoder)) ?? .free }
    }
    var cents: Int, discount: Int?, plan: Plan, note: String
    var meaning: String { "\(cents - (discount ?? 0)) \(plan)" }
}

private enum Place: String, CaseIterable {
    case state, loopState, stepResult, takenMessage, queuedMessage, schedule, input, runResult
}

/// Stores a value in the place that its key names, and reads it after the message `go`.
private struct Keeper<Value: Quote>: DurableActor {
    typealias Input = Value
    typealias PerConnectionState = Box
    struct Box: DurableState {
        static var propertyChanges: [PropertyChange] { Value.erased.map { .removed("value.\($0)") } }
        var value: Value?
        var seen: String?
    }
    typealias State = Box
    struct Queues: Declarations { let values = Queue<Value>(), go = Queue<Bool>() }
    struct Actions: Declarations { let note = Action<Value, NoOutput> { $0.state.seen = $1.meaning } }

    /// Only the first release can produce the value, so a later one must read the stored one.
    private static var original: Value? { Original() as? Value }

    func onCreate(_ turn: inout Turn<Self>, input: Value?) {
        guard let value = Self.original else { return }
        switch Place(rawValue: turn.key.parts[0]) {
        case .state: turn.state.value = value
        case .takenMessage, .queuedMessage: turn.send(value, to: \.values)
        case .schedule: turn.schedule(after: .hours(1)) { $0.note(value) }
        case .loopState: turn.send(false, to: \.go)
        default: break
        }
    }

    func run(_ workflow: inout Workflow<Self>) async throws -> Value? {
        let place = Place(rawValue: workflow.key.parts[0])
        var value: Value?
        switch place {
        case .runResult: return try await workflow.step("end") { true } ? Self.original : nil
        case .stepResult: value = try await workflow.step("quote") { Self.original }
        case .takenMessage: value = try await workflow.next("take", from: \.values).body
        default: break
        }
        let first = Box(value: place == .loopState ? Self.original : nil)
        let last: Box = try await workflow.loop("wait", state: first) { loop, box in
            try await loop.next("go", from: \.go).body ? .done(box) : .again
        }
        if place == .queuedMessage { value = try await workflow.next("take", from: \.values).body }
        let meaning = try (value ?? last.value ?? workflow.input)?.meaning
        try await workflow.turn("see") { $0.state.seen = meaning ?? $0.state.value?.meaning ?? $0.state.seen }
        return nil
    }
}

private struct Keepers<Value: Quote>: Registry { let keeper = Keeper<Value>() }

private struct Child: DurableActor {
    func run(_ workflow: inout Workflow<Self>) async throws -> Int { 7 }
}

private struct Parent: DurableActor {
    struct Queues: Declarations { let go = Queue<Bool>() }
    var addedUUIDs = 0

    func run(_ workflow: inout Workflow<Self>) async throws -> Int {
        for _ in 0..<addedUUIDs { _ = workflow.uuid() }
        let key = workflow.uuid()
        try await workflow.start("start", \Family.child, key)
        _ = try await workflow.next("go", from: \.go)
        return try await workflow.awaitRun("result", \Family.child, key)
    }
}

private struct Family: Registry {
    var parent = Parent()
    let child = Child()
}

/// An error that keeps its type name while the release decides which `Quote` it contains.
private struct Declined: Error, Codable {
    @TaskLocal static var release: any Quote.Type = Original.self
    var quote: any Quote = Original()

    init() {}
    init(from decoder: any Decoder) throws { quote = try Self.release.init(from: decoder) }
    func encode(to encoder: any Encoder) throws { try quote.encode(to: encoder) }

    static func workflow(_ type: any Quote.Type, _ isStoppable: Bool) -> ClosureActor.Body {
        { workflow in
            do {
                if isStoppable {
                    try await workflow.run("charge", until: \.go) { _ -> Int in throw Declined() }
                }
                try await workflow.step("charge", retry: .never) { () -> Void in throw Declined() }
            } catch let failure as StepFailure {
                let seen = $release.withValue(type) { failure.error(as: Self.self)?.quote.meaning ?? "lost" }
                _ = try await workflow.next("wait", from: \.go)
                try await workflow.turn("note") { $0.state.notes = [seen] }
            }
        }
    }
}

private struct Expired: Error, Codable {}
private struct Blocked: Error, Codable { var country: String }

/// A namespace that the runtime can find by name, because it is not private.
enum Cards { struct Expired: Error, Codable {} }

@Suite("The deploy check's verdicts", .systemTier, .timeLimit(.minutes(3)))
struct DeployVerdictTests {
    private static let versions: [any Quote.Type] = [
        Original.self, AddedOptional.self, AddedDefault.self, AddedRequired.self, Dropped.self, Removed.self,
        Renamed.self, RenamedWithKeys.self, Retyped.self, AddedCase.self, RemovedCase.self, Moved.self,
        FallbackCase.self,
    ]

    @Test("W83: a changed type passes exactly if its stored values keep their meaning", arguments: 0..<13)
    func verdictsOfChangedTypesAreTrue(index: Int) async throws { try await deploy(Self.versions[index]) }

    private func deploy<Value: Quote>(_: Value.Type) async throws {
        let old = try await TestNode(Keepers<Original>(), timeout: .seconds(60))
        for place in Place.allCases {
            try await old.client.keeper(place.rawValue).create(place == .input ? Original() : nil)
        }
        try await old.advance(by: .minutes(1))
        var findings: [Place: [DeployFinding]] = [:]
        for place in Place.allCases {
            findings[place] = try await old.check("keeper/\(place)", with: Keepers<Value>())
        }
        let new = try await old.deploy(switchingTo: Keepers<Value>())
        for place in Place.allCases { _ = try? await new.client.keeper(place.rawValue).send(true, to: \.go) }
        try await new.advance(by: .hours(1))
        for (place, found) in findings {
            let keeper = new.client.keeper(place.rawValue)
            let seen =
                place == .runResult
                ? try? await keeper.awaitRun()?.meaning : try? await keeper.snapshot().state.seen
            compare(found, seen, Value.self, isState: place == .state || place == .loopState, "\(place)")
        }

        let key = ConnectionKey(id: ConnectionID(rawValue: 1), number: 1, subject: "ada")
        var record = ConnectionRecord(key, user: "ada", since: Timestamp(rawValue: 0))
        record.state = try PayloadCoding.encode(Keeper<Original>.Box(value: Original()))
        let box = Keeper<Value>.Box.self
        let found = DeployFinding.findings(in: record.state, as: box, subject: "", state: .shared(for: box))
        compare(
            found, ActorConnection<Keeper<Value>>(record).state.value?.meaning, Value.self, isState: true,
            "connection")
    }

    private func compare(
        _ found: [DeployFinding], _ seen: String?, _ type: Any.Type, isState: Bool, _ place: String
    ) {
        let isUnchanged: Bool = seen == Original().meaning
        let comment: Comment = "\(type) in \(place): \(found)"
        // A state must declare a removal, because it looks like a rename once the defaults are stored.
        let needsDeclaration = isState && type == Dropped.self
        let forward = found.filter { $0.severity != .compatible() }
        #expect(forward.allSatisfy { $0.severity == .warning } == (isUnchanged && !needsDeclaration), comment)
        let warns = type == Dropped.self || type == AddedDefault.self || type == Removed.self && !isState
        #expect(forward.isEmpty == (isUnchanged && !warns), comment)
        // Each pair of types is also a rollback. The data cannot decide it if the later release may have
        // erased a property, or if the dropped property may have moved to the state's `seen`, which is nil.
        let lacksOptional = type == AddedOptional.self && place == "stepResult"
        let isDecidable = type != AddedDefault.self && !needsDeclaration && !lacksOptional
        let inRollback = found.map(\.inRollback.severity)
        // Only the later release knows whether pending work depends on the dropped property.
        let isPending = !["state", "connection", "runResult"].contains(place)
        let isAtRisk = isPending && (type == Dropped.self || type == Removed.self && !isState)
        let passes = isUnchanged && isDecidable && !isAtRisk
        #expect(inRollback.allSatisfy { $0 == .warning } == passes, comment)
        if isUnchanged { #expect(!inRollback.contains(.problem), comment) }
    }

    @Test("W83: a rollback does not pass if pending work would continue without a stored property")
    func rollbackWithoutPropertyIsUndecided() async throws {
        struct Earlier: Quote {
            var cents: Int, plan: Plan, note: String
            var meaning: String { "\(cents) \(plan)" }
        }
        let later = try await TestNode(Keepers<Original>(), timeout: .seconds(60))
        let places: [Place] = [.loopState, .stepResult, .takenMessage, .queuedMessage, .schedule, .input]
        for place in places {
            try await later.client.keeper(place.rawValue).create(place == .input ? Original() : nil)
        }
        try await later.advance(by: .minutes(1))
        let verdicts = try await later.check(places.map { "keeper/\($0)" }, with: Keepers<Earlier>())
        let earlier = try await later.deploy(switchingTo: Keepers<Earlier>())
        for place in places { try await earlier.client.keeper(place.rawValue).send(true, to: \.go) }
        try await earlier.advance(by: .hours(1))
        for (place, found) in zip(places, verdicts) {
            let seen = try await earlier.client.keeper(place.rawValue).snapshot().state.seen
            let name = place == .loopState ? "value.discount" : "discount"
            let finding = found.map(\.inRollback).first { $0.severity == .undecided(name) }
            #expect(seen == "1000 pro" && finding?.reason.hasSuffix("without this value") == true, "\(place)")
        }
    }

    @Test("W83: a value that decodes as another value is undecided, and another spelling is not")
    func changedValuesAreUndecided() {
        struct Fixed: Codable {
            var rate: Int { 5 }
            init(from decoder: any Decoder) {}
            func encode(to encoder: any Encoder) throws { try ["rate": rate].encode(to: encoder) }
        }
        struct Lenient: Codable {
            var count: Int?
            init(from decoder: any Decoder) throws {
                count = try? decoder.container(keyedBy: CodingKeys.self).decode(Int.self, forKey: .count)
            }
        }
        let id = "0a1b2c3d-0000-4000-8000-00000000000f"
        let cells: [(json: String, type: any Codable.Type, path: String?)] = [
            ("123456.789", Float.self, "value"), ("1.50", Float.self, nil), ("7", Double.self, nil),
            ("[1,9007199254740993]", [Double].self, "*"), ("19.99", Decimal.self, nil),
            (#"{"a":0.1234567890123456789}"#, [String: Double].self, "*"),
            (#"["\#(id)",16777217]"#, [UUID: Float].self, "*"),
            (#"[ "\#(id)", 1e2 ]"#, [UUID: Int].self, nil),
            ("1700000000", Date.self, "value"), ("[804589200E+000]", [Double].self, "*"),
            ("[804589200E+000]", [Timestamp].self, nil), (#"["2026-07-01T09:00:00Z"]"#, [Date].self, nil),
            ("[1,2,1]", Set<Int>.self, "value"), ("[5,4,3,2,1]", Set<Int>.self, nil),
            (#"{"rate":4}"#, Fixed.self, "rate"), (#"{ "rate": 5 }"#, Fixed.self, nil),
            (#"{"count":"seven"}"#, Lenient.self, "count"), (#"{"count":null}"#, Lenient.self, nil),
            (#"{"count":"7"}"#, Lenient.self, nil),
            ("[ \"\\u0061\"\n]", [String].self, nil), ("{}", NoInput.self, nil),
        ]
        for (json, type, path) in cells {
            let found = DeployFinding.findings(in: Array(json.utf8), as: type, subject: "it").map(\.severity)
            #expect(found == (path.map { [.undecided($0)] } ?? []), "\(json) as \(type)")
        }
    }

    @Test("W82: a loop state keeps its unread values only while it keeps its id")
    func loopStateComparesID() throws {
        struct Customer: Codable { var id: String, visits: Int }
        var state = EvolvingValue<Customer>()
        _ = try state.load(Array(#"{"card":"1234","id":"ada","visits":0}"#.utf8))
        #expect(Payload(try state.encode(Customer(id: "ada", visits: 1)))["card"]?.string == "1234")
        #expect(!Payload(try state.encode(Customer(id: "eve", visits: 1))).text.contains("1234"))
    }

    /// Runs operations such as `a`, `b<a` for a renamed step and `-a` for a removed one. `|` waits.
    private static func workflow(_ operations: String) -> ClosureActor.Body {
        { workflow in
            var results: [String] = []
            for word in operations.split(separator: " ") {
                let names = word.split(separator: "<").map(String.init)
                if word == "|" {
                    _ = try await workflow.next("wait", from: \.go)
                } else if word.hasPrefix("-") {
                    try await workflow.removed(String(word.dropFirst()), was: .step)
                } else {
                    let former = names.dropFirst().first
                    results.append(try await workflow.step(names[0], formerly: former) { former ?? names[0] })
                }
            }
            guard !results.isEmpty else { return }
            try await workflow.turn("note") { [results] in $0.state.notes = results }
        }
    }

    @Test(
        "W83: a changed workflow passes exactly if its run continues with the same results",
        arguments: [
            ("a b |", "a b |", "ab"), ("a b |", "a b | c", "abc"), ("a b |", "a c b |", "acb"),
            ("a b |", "b a |", "ba"), ("a b |", "a |", "a"), ("a b |", "a -b |", "a"),
            ("a b |", "a c |", "ac"),
            ("a b |", "a c<b |", "ab"), ("a b |", "b<a a<b |", "ab"), ("a b |", "b<a c<b |", "ab"),
            ("", "", ""),
            ("", "| a", "a"),
        ])
    func verdictsOfChangedWorkflowsAreTrue(old: String, new: String, results: String) async throws {
        let node = try await TestNode.running(Self.workflow(old))
        try await node.advance(by: .minutes(1))
        let next = ClosureRegistry<Bool>(Self.workflow(new))
        let found = try await node.check("job/a", with: next)
        try await node.deploy(switchingTo: next).client.job("a").send(true, to: \.go)
        let end = try await node.settledSnapshot()
        #expect(end.state.notes.isEmpty || end.state.notes.joined() == results)
        let continues = end.run?.status == "completed" && end.state.notes.joined() == results
        #expect(found.allSatisfy { $0.severity == .warning } == continues, "\(found)")
    }

    @Test(
        "W84: a reused name stalls old and new runs before its step executes",
        arguments: ["-a | a", "b<a | a", "b<a | b"])
    func reusedNameIsRejected(new: String) async throws {
        let node = try await TestNode.running(Self.workflow("a |"))
        try await node.advance(by: .minutes(1))
        let registry = ClosureRegistry<Bool>(Self.workflow(new))
        #expect(try await node.check("job/a", with: registry).first?.reason.contains("do not reuse") == true)
        let next = try await node.deploy(switchingTo: registry)
        for key in ["a", "new"] {
            try await next.client.job(key).send(true, to: \.go)
            try await next.settle()
            #expect(try await next.client.job(key).snapshot().run?.status == "stalled")
        }
    }

    @Test("W83: a change passes exactly if a started child keeps its key", arguments: [0, 1])
    func changedChildKeyIsReported(added: Int) async throws {
        let old = try await TestNode(Family(), timeout: .seconds(60))
        try await old.client.parent("a").create()
        try await old.advance(by: .minutes(1))
        let next = Family(parent: Parent(addedUUIDs: added))
        let found = try await old.check("parent/a", with: next)
        let parent = try await old.deploy(switchingTo: next).client.parent("a")
        try await parent.send(true, to: \.go)
        try await old.settle()
        #expect(try await parent.snapshot().run?.status == (added == 0 ? "completed" : "stalled"))
        #expect(added == 0 ? found.isEmpty : found.contains { $0.severity == .problem })
    }

    @Test("W83: a changed error type passes exactly if a caught error keeps its value", arguments: 0..<6)
    func changedErrorIsReported(index: Int) async throws {
        let types: [any Quote.Type] = [AddedOptional.self, Renamed.self, Retyped.self]
        let type: any Quote.Type = types[index % 3]
        let isStoppable = index >= 3
        try await deploy(errorWith: type, isStoppable: isStoppable)
    }

    private func deploy<Value: Quote>(errorWith _: Value.Type, isStoppable: Bool) async throws {
        let node = try await TestNode.running(Declined.workflow(Original.self, isStoppable))
        try await node.advance(by: .minutes(1))
        let next = ClosureRegistry<Bool>(Declined.workflow(Value.self, isStoppable))
        let found = try await node.check("job/a", with: next)
        try await node.deploy(switchingTo: next).client.job("a").send(true, to: \.go)
        let isUnchanged = try await node.settledSnapshot().state.notes == [Original().meaning]
        #expect(isUnchanged == (Value.self == AddedOptional.self))
        #expect(found.allSatisfy { $0.severity == .warning } == isUnchanged, "\(found)")
    }

    @Test("W83: a renamed or moved error type is reported, and an unrelated one is not", arguments: 0..<4)
    func renamedErrorIsReported(index: Int) async throws {
        @Sendable func workflow<Thrown: Error, Caught: Error & Codable>(
            _ error: Thrown, _: Caught.Type
        ) -> ClosureActor.Body {
            { workflow in
                do {
                    try await workflow.step("charge", retry: .never) { () -> Void in throw error }
                } catch let failure as StepFailure {
                    let seen = failure.error(as: Caught.self) == nil ? "other" : "declined"
                    _ = try await workflow.next("wait", from: \.go)
                    try await workflow.turn("note") { $0.state.notes = [seen] }
                }
            }
        }
        // The check cannot find a private type, so it stands for one that the new program lacks.
        let (old, new, before) = [
            (workflow(Expired(), Expired.self), workflow(Expired(), Cards.Expired.self), "declined"),
            (workflow(Cards.Expired(), Blocked.self), workflow(Cards.Expired(), Blocked.self), "other"),
            (workflow(Expired(), Expired.self), workflow(Expired(), Expired.self), "declined"),
            (workflow(Cards.Expired(), Cards.Expired.self), workflow(Expired(), Expired.self), "declined"),
        ][index]
        let doubts: [String?] = ["Expired", nil, nil, "Cards.Expired"]
        let node = try await TestNode.running(old)
        try await node.advance(by: .minutes(1))
        let next = ClosureRegistry<Bool>(new)
        let found = try await node.check("job/a", with: next)
        try await node.deploy(switchingTo: next).client.job("a").send(true, to: \.go)
        #expect(try await (node.settledSnapshot().state.notes == [before]) == (doubts[index] == nil))
        #expect(found.map(\.severity) == (doubts[index].map { [.undecided($0)] } ?? []))
    }

    @Test("A private error type is recognized in another process, and after its module is renamed")
    func privateErrorSurvivesRestart() {
        let value = ErrorValue(type: "Old.(unknown context at $55d7dafea368).Expired", json: Array("{}".utf8))
        let failure = StepFailure(
            step: "", type: "", message: "", attempts: 1, timedOut: false, history: [], value: value)
        #expect(failure.error(as: Expired.self) != nil && failure.error(as: Cards.Expired.self) == nil)
    }

    @Test("W83: a missing error type is reported before the code requests the error, until a type matches")
    func missingErrorTypeIsReported() async throws {
        let found = Mutex<[DeployFinding]>([])
        for name in ["App.Gone", String(reflecting: Cards.Expired.self)] {
            let value = ErrorValue(type: name, json: Array("{}".utf8))
            _ = StepFailure(
                step: "", type: "", message: "", attempts: 1, timedOut: false, history: [], value: value,
                reportFinding: { finding in found.withLock { $0.append(finding) } })
        }
        #expect(found.withLock { $0.map(\.severity) } == [.undecided("Gone")])

        let workflow: ClosureActor.Body = { workflow in
            do {
                try await workflow.step("charge", retry: .never) { () -> Void in throw Expired() }
            } catch let failure as StepFailure {
                _ = (failure.error(as: Cards.Expired.self), failure.error(as: Expired.self))
                _ = try await workflow.next("wait", from: \.go)
            }
        }
        let node = try await TestNode.running(workflow)
        try await node.advance(by: .minutes(1))
        #expect(try await node.check("job/a", with: ClosureRegistry<Bool>(workflow)).isEmpty)
    }

    @Test("W83: a change passes exactly if a pending compensation keeps its closure", arguments: 0..<3)
    func removedCompensationIsReported(index: Int) async throws {
        @Sendable func workflow(_ release: Int) -> ClosureActor.Body {
            { workflow in
                switch release {
                case 0:
                    try await workflow.reversible("reserve", input: NoInput()) { _, _ in
                        1
                    } rollback: { _, _ in
                    }
                case 1: try await workflow.step("reserve") { 1 }
                default: try await workflow.removed("reserve", was: .step)
                }
                _ = try await workflow.next("wait", from: \.go)
                throw Expired()
            }
        }
        let node = try await TestNode.running(workflow(0))
        try await node.advance(by: .minutes(1))
        let next = ClosureRegistry<Bool>(workflow(index))
        let found = try await node.check("job/a", with: next)
        try await node.deploy(switchingTo: next).client.job("a").send(true, to: \.go)
        #expect(try await node.settledSnapshot().run?.status == (index == 0 ? "failed" : "stalled"))
        #expect(
            found.map(\.severity).filter { $0 != .warning } == (index == 0 ? [] : [.undecided("reserve")]))
    }

    @Test("Contradictory declarations are reported at startup")
    func contradictionsAreReported() throws {
        struct Swapped: DurableState {
            static let propertyChanges: [PropertyChange] = [
                .renamed("a", formerly: "b"), .renamed("b", formerly: "a"),
            ]
        }
        struct Merged: DurableState {
            static let propertyChanges: [PropertyChange] = [
                .renamed("a", formerly: "c"), .renamed("b", formerly: "c"),
            ]
        }
        struct Holder<State: DurableState>: DurableActor {}
        struct Single<State: DurableState>: Registry { let one = Holder<State>() }
        struct Twice: Registry { let one = Holder<NoState>(), two = Holder<NoState>() }
        #expect(throws: EvolutionError.self) { try RegistryReader.kinds(of: Single<Swapped>()) }
        #expect(throws: EvolutionError.self) { try RegistryReader.kinds(of: Single<Merged>()) }
        #expect(NearMisses.warnings(in: Twice(), kinds: []).first?.contains("one and two") == true)
    }
}
#endif
