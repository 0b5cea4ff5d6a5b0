import Apus
import ApusBase

/// One product feature in the whole-product test: its operations, the actor code that they need, and a model
/// of the expected results.
///
/// Each actor has its own value of each feature. The value is the model: the test copies it into backups and
/// resets it when the actor is destroyed. To add a feature, add a file and list its type in `Features.all`.
protocol Feature: Sendable {
    /// One line of a script. It must be valid in any state, because shrinking deletes arbitrary lines.
    associatedtype Operation: Codable & Sendable

    init()

    // MARK: Script generation

    /// The keys of the actors that operations can target.
    static var targets: [String] { get }
    static var usage: FeatureUsage { get }
    static func randomOperation(_ dice: inout Dice) -> Operation
    /// Returns the operations to perform on each target actor at the start of a script.
    static func openingOperations(_ dice: inout Dice) -> [Operation]
    /// The operations to perform on each target actor at the end of a script. They unblock pending work and
    /// read results.
    static var closingOperations: [Operation] { get }
    /// Returns whether the format version must be raised before the operation.
    static func needsCurrentFormat(_ operation: Operation) -> Bool

    // MARK: Model

    /// Sends an operation to the product, checks the response and updates the model.
    mutating func perform(_ operation: Operation, on actor: TestActor) async throws
    /// Compares the idle actor with the model after every script line. The check may run repeatedly, and must
    /// not wake the actor.
    mutating func check(_ actor: TestActor) async throws
    /// Updates the model after a management command that another feature issued.
    mutating func handle(_ event: ActorEvent, _ actor: TestActor)
    /// Updates the model after a restore. `actor.description` still shows the actor before the restore.
    mutating func restore(from backup: Self, _ scope: RestoreScope, _ actor: TestActor)

    // MARK: Actor code

    static var migrations: [SQL] { get }
    /// Performs the operation inside the actor, in an action that `TestActor.call` or a schedule invoked.
    static func runTurn(_ operation: Operation, _ turn: inout Turn<Subject>) throws
    /// Runs in the actor's `onWake`.
    static func onWake(_ turn: inout Turn<Subject>) throws
    /// Runs as the workflow of an actor whose input is the operation, or as one job in a worker's loop.
    static func run(
        _ operation: Operation, _ workflow: inout Workflow<Subject>, _ services: ServiceClient
    ) async throws -> Int
}

extension Feature {
    static var name: String { "\(Self.self)" }
    static var targets: [String] { ActorKeys.all }
    static var usage: FeatureUsage { .common }
    static func openingOperations(_ dice: inout Dice) -> [Operation] { [] }
    static var closingOperations: [Operation] { [] }
    static func needsCurrentFormat(_ operation: Operation) -> Bool { false }

    mutating func check(_ actor: TestActor) async throws {}
    mutating func handle(_ event: ActorEvent, _ actor: TestActor) {
        if event == .destroyed { self = Self() }
    }
    mutating func restore(from backup: Self, _ scope: RestoreScope, _ actor: TestActor) { self = backup }

    static var migrations: [SQL] { [] }
    static func runTurn(_ operation: Operation, _ turn: inout Turn<Subject>) throws {}
    static func onWake(_ turn: inout Turn<Subject>) throws {}
    static func run(
        _ operation: Operation, _ workflow: inout Workflow<Subject>, _ services: ServiceClient
    ) async throws -> Int { 0 }
}

/// How often scripts use a feature.
enum FeatureUsage {
    /// Used in half of the scripts, with many operations.
    case common
    /// Used in few scripts and only once, because an operation takes seconds. Such scripts have no reference
    /// run.
    case expensive
}

/// A management command that changed an actor.
enum ActorEvent: Equatable {
    case destroyed, rewound, restarted
    case cancelled(rollback: Bool)
    /// The actor's parent was rewound or restarted, and may restart the actor's run.
    case parentRepeated
}

enum RestoreScope {
    /// One deleted actor, restored with `apus actors restore`.
    case actor
    /// The whole deployment, restored with `apus backup restore`.
    case deployment
}

/// The keys of the test actors. All are of the kind `Subject`, so any two features can interact in one actor.
enum ActorKeys {
    /// Actors whose run is an endless loop over the queue `jobs`. The first request creates them.
    static let workers = ["a", "b"]
    static let order = "order"
    static let parent = "parent"
    static let child = "child"
    static let all = workers + [order, parent, child]
    /// The target of operations that affect the whole deployment. No such actor exists.
    static let deployment = "*"
}

/// A seeded random number generator, which makes every choice when a script is generated.
struct Dice {
    private var random: SplitMix64
    private var lastID = 0

    init(seed: UInt64) { random = SplitMix64(seed: seed) }

    /// Returns a number that is unique within the script.
    mutating func nextID() -> Int {
        lastID += 1
        return lastID
    }

    mutating func number(_ range: ClosedRange<Int>) -> Int { .random(in: range, using: &random) }
    mutating func oneIn(_ count: Int) -> Bool { number(1...count) == 1 }
    mutating func pick<Item>(_ items: [Item]) -> Item { items[number(0...items.count - 1)] }
}

/// A broken invariant.
struct Violation: Error, CustomStringConvertible {
    /// A fixed description of the invariant. It must not contain varying values, because shrinking compares
    /// it to recognize the same failure.
    let invariant: String
    let detail: String

    init(_ invariant: String, _ detail: String) {
        self.invariant = invariant
        self.detail = String(detail.prefix(1_500))
    }

    var description: String { "\(invariant): \(detail)" }
}

/// Throws a `Violation` of the invariant unless the condition is true.
func verify(_ condition: Bool, _ invariant: String, _ detail: @autoclosure () -> String) throws {
    if !condition { throw Violation(invariant, detail()) }
}
