import ApusCLI

/// A script and the invariant that its last line breaks.
struct Finding: CustomStringConvertible {
    var script: Script
    let violation: Violation

    var description: String { "Violated: \(violation)\n\(script)" }
}

/// Runs scripts and checks the invariants that apply to all features.
///
/// A script runs twice. The reference run uses one node whose actors stay in memory. The main run adds
/// hibernation, slow turns, crashes and the cluster, and must produce the same responses and states after
/// every line.
struct ScriptRunner {
    /// The responses to one script line, and a summary of each actor after that line.
    private struct Observation: Equatable {
        var responses: [String]
        var actors: [String: String]
    }

    private let script: Script
    private let world: World
    private let reference: [Observation]?
    private var observations: [Observation] = []

    /// Runs a script, and returns the first invariant violation, if any.
    static func run(_ script: Script) async throws -> Finding? {
        var reference: [Observation]?
        if script.hasReferenceRun {
            var runner = try ScriptRunner(script, isReference: true, reference: nil)
            if let finding = await runner.run() { return finding }
            reference = runner.observations
        }
        var runner = try ScriptRunner(script, isReference: false, reference: reference)
        return await runner.run()
    }

    /// Removes lines from a failing script while it still violates the same invariant. Stops at the deadline.
    static func shrink(_ finding: Finding, until deadline: ContinuousClock.Instant) async throws -> Finding {
        var best = finding
        func attempt(_ change: (inout Script) -> Void) async throws -> Bool {
            var candidate = best.script
            change(&candidate)
            guard .now < deadline, let found = try await run(candidate),
                found.violation.invariant == finding.violation.invariant
            else { return false }
            best = found
            return true
        }
        if best.script.nodeCount > 1 { _ = try await attempt { $0.nodeCount = 1 } }
        for name in Set(best.script.lines.map(\.call.feature)).sorted() {
            _ = try await attempt { $0.lines.removeAll { $0.call.feature == name } }
        }
        for size in [4, 1, 1] {
            var start = 0
            while start < best.script.lines.count - 1 {
                let range = start..<min(start + size, best.script.lines.count - 1)
                if try await !attempt({ $0.lines.removeSubrange(range) }) { start += size }
            }
        }
        return best
    }

    private init(_ script: Script, isReference: Bool, reference: [Observation]?) throws {
        self.script = script
        self.reference = reference
        let deployment = try Deployment(
            nodes: isReference ? 1 : script.nodeCount,
            idleTimeout: isReference ? .seconds(86_400) : Hibernation.idleTimeout)
        deployment.splitsDatabaseChanges = !isReference
        world = World(deployment, isReference: isReference)
        world.keepsActorsBusy = !isReference
    }

    private mutating func run() async -> Finding? {
        var finding: Finding?
        do {
            try await world.deployment.bootstrap()
            try await world.deployment.settle()
            for line in script.lines {
                try await perform(line.feature, line)
                observations.append(try await check(after: line))
            }
        } catch {
            var prefix = script
            prefix.lines = Array(script.lines.prefix(observations.count + 1))
            let violation = error as? Violation ?? Violation("no unexpected error occurs", "\(error)")
            finding = Finding(script: prefix, violation: violation)
        }
        await world.deployment.remove()
        return finding
    }

    private func perform<F: Feature>(_ type: F.Type, _ line: Script.Line) async throws {
        let operation = try line.call.decoded(for: type)
        if F.needsCurrentFormat(operation) { try await world.deployment.raiseFormatVersion(to: .current) }
        world.beginLine()
        guard let index = Features.all.firstIndex(where: { $0 == type }),
            var feature = world.models[line.target]?.features[index] as? F
        else { throw Violation("the feature is listed in Features.all", F.name) }
        try await feature.perform(operation, on: world.actor(line.target))
        world.models[line.target]?.features[index] = feature
    }

    /// Checks the invariants after a script line. A failed check is retried up to three times, because
    /// `settle` can return early while a task is switching threads.
    private func check(after line: Script.Line) async throws -> Observation {
        // Checks also send requests. Exclude their responses, or a retry could never match the reference run.
        let responses = world.outcomes
        for pause in [10, 50, 200] {
            try await world.deployment.settle()
            if let observation = try? await observe(after: line, responses) { return observation }
            try await Task.sleep(for: .milliseconds(pause))
        }
        return try await observe(after: line, responses)
    }

    private func observe(after line: Script.Line, _ responses: [String]) async throws -> Observation {
        try await world.refreshDescriptions(of: script.actors)
        var observation = Observation(responses: responses, actors: [:])
        for key in script.actors + [ActorKeys.deployment] {
            var features = world.models[key]?.features ?? []
            for index in features.indices { try await features[index].check(world.actor(key)) }
            world.models[key]?.features = features
            observation.actors[key] = world.descriptions[key].map(Self.summary)
        }
        let family = [ActorKeys.parent, ActorKeys.child]
        let named = family.contains(line.target) ? family : [line.target]
        for key in script.actors where !named.contains(key) && line.target != ActorKeys.deployment {
            let before = observations.last?.actors[key]
            let after = observation.actors[key]
            try verify(
                before == after, "an operation changes only the actor that it names",
                "\(key) was \(before ?? "absent") and is \(after ?? "absent")")
        }
        if let expected = reference?[observations.count] {
            try verify(
                observation == expected, "hibernation, restarts and failover do not change results",
                Self.difference(observation, expected))
        }
        return observation
    }

    /// Returns the parts of an actor's description that hibernation and failover must not affect.
    private static func summary(_ actor: JSONValue) -> String {
        var queues: [String] = []
        if case .object(let counts) = actor["queues"] {
            queues = counts.filter { $0.value.integer != 0 }.map { "\($0.key): \($0.value)" }.sorted()
        }
        let schedules = actor["schedules"]?.array?.map { "\($0["name"] ?? .null) \($0["next"] ?? .null)" }
        return "run \(actor["run"]?["status"] ?? .null), output \(actor["run"]?["output"] ?? .null), "
            + "state \(actor["state"] ?? .null), queues \(queues), schedules \(schedules ?? [])"
    }

    private static func difference(_ actual: Observation, _ expected: Observation) -> String {
        guard let key = ActorKeys.all.first(where: { actual.actors[$0] != expected.actors[$0] }) else {
            return "the responses are \(actual.responses), and \(expected.responses) in the reference run"
        }
        return "\(key) has \(actual.actors[key] ?? "nothing"); "
            + "in the reference run it has \(expected.actors[key] ?? "nothing")"
    }
}
