/// Slow and failing services, and the invariants of all steps: keys, history, compensation and `onCancel`.
struct Effects: Feature {
    enum Operation: Codable { case set(service: String, to: MockServices.Mode) }

    private static let services = ["deliver", "reserve", "charge", "ship"]

    /// The index of the first service call of the current execution. Commands may delete earlier history.
    private var firstEffectIndex = 0
    /// The positions in the service call log at which an operator repeated work with new idempotency keys.
    private var resetIndices: [Int] = []
    /// The positions in the service call log at which this actor was restored individually.
    private var actorRestores: [Int] = []
    /// The calls that the last rewind or restart interrupted, until a check has verified them.
    private var interruptedCalls: [MockServices.Effect] = []
    /// The idempotency keys of the compensations for `interruptedCalls`, which a rewind deletes from the
    /// history.
    private var discardedKeys: [String] = []
    /// The cancellation of the current execution, and the number of earlier `onCancel` calls.
    private var cancellation: (rollback: Bool, earlierHooks: Int)?

    static var targets: [String] { [ActorKeys.deployment] }
    static var closingOperations: [Operation] { services.map { .set(service: $0, to: .normal) } }

    static func openingOperations(_ dice: inout Dice) -> [Operation] {
        // Make the reservation hang less often, because it runs first and would block the later steps.
        services.filter { dice.oneIn($0 == "reserve" ? 6 : 2) }.map { .set(service: $0, to: .hanging) }
    }

    static func randomOperation(_ dice: inout Dice) -> Operation {
        let service = dice.pick(services)
        if service == "charge", dice.oneIn(4) { return .set(service: service, to: .rejecting) }
        return .set(service: service, to: dice.pick([.normal, .hanging]))
    }

    func perform(_ operation: Operation, on actor: TestActor) async throws {
        if case .set(let service, let mode) = operation { actor.deployment.services.set(mode, for: service) }
    }

    mutating func check(_ actor: TestActor) async throws {
        try checkKeys(actor)
        guard actor.exists, !actor.isParked else { return }
        let current = actor.effects.filter { $0.offset >= firstEffectIndex }.map(\.element)
        // A step that is still in flight, or that a crash interrupted, is recorded when an attempt ends.
        let inFlight = current.filter { $0.outcome == .inFlight }.map(\.key)
        if !interruptedCalls.isEmpty {
            discardedKeys += current.filter { $0.step == ServiceClient.compensationStep }.map(\.key)
        }
        let exempt = inFlight + discardedKeys
        let ended = current.filter { $0.outcome != .lostInCrash && !exempt.contains($0.key) }
        try await checkHistory(contains: ended + interruptedCalls, actor)
        let isChild = actor.key == ActorKeys.child
        let isRolledBack = actor.status == "cancelled" && (cancellation?.rollback == true || isChild)
        let compensable = (isRolledBack || actor.status == "failed" ? current : []) + interruptedCalls
        for effect in compensable where effect.needsCompensation && actor.status != "paused" {
            try verify(
                current.contains { $0.workID == "\(ServiceClient.compensationStep) \(effect.workID)" },
                "a rollback compensates every effect that asked for it",
                "\(effect.workID) is \(effect.outcome) and not compensated; \(actor.runSummary)")
        }
        if let cancellation, actor.status == "cancelled" {
            try verify(
                actor.list(Self.name).count == cancellation.earlierHooks + 1, "onCancel runs once",
                "\(actor.list(Self.name).count - cancellation.earlierHooks) calls; \(actor.runSummary)")
        }
        if actor.status != "paused" { interruptedCalls = [] }
        // The parent can restart the child at any time, so each of the child's calls is verified only once.
        if isChild {
            firstEffectIndex =
                actor.effects.first { $0.element.outcome == .inFlight }?.offset
                ?? actor.deployment.services.effects.count
        }
    }

    private func checkKeys(_ actor: TestActor) throws {
        let all = actor.deployment.services.effects
        for (index, effect) in actor.effects {
            if let other = all[..<index].first(where: { $0.key == effect.key && $0.workID != effect.workID })
            {
                throw Violation(
                    "different effects have different idempotency keys",
                    "\(other.workID) and \(effect.workID) both have \(effect.key)")
            }
            // These calls may have started either before or after a reset.
            let isAmbiguous = actor.key == ActorKeys.child || effect.step == ServiceClient.compensationStep
            guard let previous = all[..<index].lastIndex(where: { $0.workID == effect.workID }),
                !resetIndices.contains(where: { isAmbiguous || (previous < $0 && $0 <= index) })
            else { continue }
            // A restore can revert or reorder jobs, which changes the jobs that precede this one.
            if let restore = actorRestores.first(where: { previous < $0 && $0 <= index }) {
                let known = Set(all[..<restore].map(\.key))
                let hasNew = all[restore..<index].contains {
                    $0.actor == actor.key && !known.contains($0.key)
                }
                if hasNew || all[previous].path != effect.path { continue }
            }
            try verify(
                all[previous].key == effect.key, "a repeated effect keeps its idempotency key",
                "\(effect.workID) has \(all[previous].key), then \(effect.key)")
        }
    }

    private func checkHistory(contains effects: [MockServices.Effect], _ actor: TestActor) async throws {
        var (missing, history) = (effects, "")
        // A paged fan-out removes its finished pages from the history.
        missing.removeAll { $0.outcome != .inFlight && $0.path.contains("/paged/") }
        for isPrevious in [false, true] where !missing.isEmpty {
            history += try await actor.world.history(of: actor.key, previous: isPrevious)
            missing.removeAll { history.contains($0.key) }
        }
        guard let effect = missing.first else { return }
        throw Violation(
            "every effect that began is in the history",
            "\(effect.workID) is \(effect.outcome) under \(effect.key), and the history is \(history)")
    }

    mutating func handle(_ event: ActorEvent, _ actor: TestActor) {
        let effectCount = actor.world.effectsBeforeLine.count
        switch event {
        case .cancelled(let rollback):
            cancellation = (rollback, actor.list(Self.name).count)
            return
        case .parentRepeated: return resetIndices.append(effectCount)
        case .destroyed: interruptedCalls = []
        case .rewound, .restarted:
            interruptedCalls = actor.effectsInFlight
            let last = actor.effects.last { firstEffectIndex <= $0.offset && $0.offset < effectCount }?
                .element
            if actor.status == "paused", let last, last.outcome == .cutOff { interruptedCalls.append(last) }
            // If a node crashed earlier in this script line, steps have run again with their old keys.
            let known = Set(actor.world.effectsBeforeLine.map(\.key))
            let repeated = actor.effects.last { $0.offset >= effectCount && known.contains($0.element.key) }
            if let repeated { resetIndices.append(repeated.offset + 1) }
        }
        (firstEffectIndex, cancellation) = (effectCount, nil)
        resetIndices.append(effectCount)
    }

    mutating func restore(from backup: Self, _ scope: RestoreScope, _ actor: TestActor) {
        firstEffectIndex = actor.world.effectsBeforeLine.count
        if scope == .actor { actorRestores.append(firstEffectIndex) }
        // A restore to before a reset reinstates older idempotency keys. A lost approval or stop changes the
        // keys of later jobs.
        if resetIndices != backup.resetIndices || actor.model(of: Approvals.self).isUsed {
            resetIndices.append(firstEffectIndex)
        }
        (interruptedCalls, cancellation) = ([], backup.cancellation)
    }
}

extension MockServices.Effect {
    fileprivate var needsCompensation: Bool {
        compensation == .always || (compensation == .ifCompleted && outcome == .completed)
    }
}
