import Apus
import ApusBase
import ApusRuntime

/// A test scenario: a random workflow, with the crashes and management commands that interrupt it.
package struct ProgramRun: Hashable, Sendable {
    package enum Command: Hashable, Sendable {
        /// Pauses and then resumes the run.
        case pause
        case cancel(rollback: Bool)
        /// Rewinds the run to the expected history entry at index `pick`, modulo the entry count. If
        /// `toScope` is true, it rewinds to that entry's outermost scope.
        case rewind(pick: Int, toScope: Bool)
        case stop
    }

    package var program: [Operation]
    package var seed: UInt64
    /// Whether the actor hibernates at each wait.
    package var hibernates = false
    /// The number of records that each successive process stores before it crashes. The final process does
    /// not crash.
    package var crashPoints: [Int] = []
    /// Management commands. The command with key N is sent when the host becomes idle for the Nth time.
    package var commands: [Int: Command] = [:]
    /// The host rules to disable.
    package var disabledHostRules: HostRules = []

    /// Returns the actor kinds that execute the program.
    package func kinds() throws -> [any ActorKindDefinition] {
        try RegistryReader.kinds(of: RandomPrograms(program, EffectRecorder()))
    }

    package init(seed: UInt64) {
        var random = SplitMix64(seed: seed)
        self.seed = seed
        program = Operation.scope(&random, depth: [0, 1, 1, 1, 2, 3].randomElement(using: &random) ?? 2)
        hibernates = Int.random(in: 0..<3, using: &random) == 0
        if Int.random(in: 0..<3, using: &random) > 0 {
            crashPoints = (0..<Int.random(in: 1...3, using: &random)).map { _ in
                Int.random(in: 0..<25, using: &random)
            }
        }
        let others: [Command] = [
            .pause, .pause, .stop, .stop,
            .rewind(pick: Int.random(in: 0..<8, using: &random), toScope: Bool.random(using: &random)),
            .cancel(rollback: true), .cancel(rollback: false),
        ]
        for _ in 0..<Int.random(in: 0...2, using: &random) {
            commands[Int.random(in: 1..<12, using: &random)] = others.randomElement(using: &random)
        }
    }

    /// A mismatch between a run and its expected outcome.
    package struct Difference: Error, CustomStringConvertible { package var description: String }

    // MARK: Execution

    /// Runs the scenario, and throws a `Difference` if the outcome is unexpected.
    ///
    /// Whenever the run is idle, `saved` receives the stored run, and `inspected` receives a JSON object with
    /// the members `now`, `actor` and `history`.
    package func check(saved: ((String) -> Void)? = nil, inspected: ((String) -> Void)? = nil) throws {
        let world = EffectRecorder()
        var node = try RandomNode(self, world)
        var quiet: Int = 0
        var given: [Command] = []
        node.sendRequest("scripted", "a", .getOrCreate(input: nil))
        while true {
            node.runUntilIdle()
            if node.hasCrashed {
                try node.restart()
                continue
            }
            quiet += 1
            guard quiet < 5_000 else { throw Difference(description: "the run does not come to an end") }
            if let command = commands[quiet], given.count < 100 {
                given.append(command)
                try node.perform(command)
                continue
            }
            if let saved, let run = node.storedRun() { saved(run) }
            if let inspected, let sample = node.inspect() { inspected(sample) }
            if node.hasCrashed { continue }
            guard node.advanceToNextDeadline() else { break }
        }
        let found = try node.outcome()
        node.shutDown()
        try Comparison(run: self, found, world, given).check()
    }
}
