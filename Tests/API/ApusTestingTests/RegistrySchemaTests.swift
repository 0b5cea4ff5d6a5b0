import Apus
import ApusTesting
import Foundation
import Testing

private struct Holder<State: DurableState, Queues: Declarations>: DurableActor { var migrations: [SQL] = [] }
private struct Program<State: DurableState, Queues: Declarations>: Registry {
    var holder: Holder<State, Queues> = Holder()
}

private struct OriginalState: DurableState {
    enum Plan: String, Codable { case free, pro }
    enum Level: Int, Codable { case low, high }
    enum Payment: Codable { case cash, card(number: String) }
    struct Line: Codable { var name: String }

    var title: String = ""
    var count: Int = 0
    var note: String?
    var plan: Plan = .free
    var level: Level = .low
    var payment: Payment = .cash
    var lines: [Line] = []
}

private struct BreakingState: DurableState {
    enum Plan: String, Codable { case free, premium }
    enum Level: Int, Codable { case low, medium, high }
    enum Payment: Codable { case card(number: Int) }
    struct Line: Codable { var name: String, cents: Int }

    var subject: String = ""
    var count: Int8 = 0
    var note: String = ""
    var plan: Plan = .free
    var level: Level = .low
    var payment: Payment = .card(number: 0)
    var lines: [Line] = []
}

private struct CompatibleState: DurableState {
    static let propertyChanges: [PropertyChange] = [
        .renamed("subject", formerly: "title"), .removed("note"), .removed("level"),
    ]
    enum Plan: String, Codable { case free, premium = "pro", team }
    enum Payment: Codable { case cash, card(number: String, holder: String?), voucher(Int) }
    struct Line: Defaulted { var name: String = "", cents: Int = 0 }

    var subject: String = ""
    var count: Double?
    var plan: Plan = .free
    var payment: Payment = .cash
    var lines: [Line] = []
}

private struct MigratedState: DurableState {
    static let stateMigrations: [StateMigration] = [
        StateMigration(from: CompatibleState.self) { _ in MigratedState() }
    ]
}

private struct Mail: Declarations { let mail = Queue<String>() }
private struct Inbox: Declarations { let inbox = Queue<String>(formerly: "mail") }

@Suite("The checked-in schema")
final class RegistrySchemaTests {
    private let file: String = NSTemporaryDirectory() + "apus-schema-\(UUID()).json"

    deinit { try? FileManager.default.removeItem(atPath: file) }

    private func expect(_ registry: some Registry, _ expected: String...) async throws {
        let changes = try await RegistrySchema.breakingChanges(in: registry, file: file)
        #expect(changes.elementsEqual(expected) { $0.contains($1) }, "\(changes)")
    }

    @Test("Each breaking change is explained once, and leaves the file unchanged")
    func breakingChangesAreExplained() async throws {
        struct Empty: Registry {}
        let original = Program<OriginalState, Mail>(holder: Holder(migrations: ["CREATE TABLE a (x)"]))
        try await expect(original)
        try await expect(
            Program<BreakingState, NoDeclarations>(holder: Holder(migrations: ["CREATE TABLE a (y)"])),
            "migration 1 was edited", #"`formerly: "mail"`"#, "state.count changed from Int to Int8",
            "case state.level.high=1", "state.lines.*.cents is new", "from String? to String",
            "state.payment.card.number changed", "case state.payment.cash", "case state.plan.pro",
            #".removed("title")"#)
        try await expect(Empty(), #"no kind "holder""#)
        try await expect(original)
    }

    @Test("Declared and compatible changes pass, and become part of the file")
    func compatibleChangesAreRecorded() async throws {
        try await expect(Program<OriginalState, Mail>())
        try await expect(Program<CompatibleState, Inbox>())
        try await expect(Program<MigratedState, Inbox>())
        try await expect(Program<CompatibleState, Inbox>(), "a state migration was removed")
    }

    @Test("A dictionary with UUID keys is compared, and a removed name cannot be used again")
    func comparesAllDictionaries() async throws {
        struct Stock<Count: Codable & Sendable>: DurableState { var byID: [UUID: [Count]] = [:] }
        struct Reused: DurableState {
            static let propertyChanges: [PropertyChange] = [.removed("byID")]
            var byID: [UUID: [Int]] = [:]
        }
        let earlier = #"{"holder":{"state":"object","state.byID":"array","state.byID.*":"unknown"}}"#
        try earlier.write(toFile: file, atomically: false, encoding: .utf8)
        try await expect(Program<Stock<Int>, NoDeclarations>())
        try await expect(
            Program<Stock<String>, NoDeclarations>(), "state.byID.*.* changed from Int to String")
        try await expect(Program<Reused, NoDeclarations>(), "declared as removed")
    }

    @Test("An ignored declaration and a damaged file fail the check")
    func invalidSchemaInputFailsCheck() async throws {
        struct Misplaced: DurableActor { let propertyChanges: [PropertyChange] = [.removed("a")] }
        struct Kinds: Registry { let kind: Misplaced = Misplaced() }
        try await expect(Kinds(), "`propertyChanges` would be ignored")
        try "<<<<".write(toFile: file, atomically: false, encoding: .utf8)
        await #expect(throws: (any Error).self) { try await self.expect(Kinds()) }
    }
}
