/// Makes mock services hang or fail. For the steps of all features, checks idempotency keys, history entries,
/// compensation, the `Ledger` and `onCancel`.
struct Effects: Feature {
    enum Operation: Codable { case set(service: String, to: MockServices.Mode) }

    private static let services = ["deliver", "reserve", "charge", "ship"]

    /// The index in the service call log at which the current execution starts. Earlier calls are not looked
    /// up in the history, because a command may have deleted their entries.
    private var firstEffectIndex = 0
    /// The index in the service call log of the last restore, which has made the run forget its later calls.
    private var lastRestoreIndex = 0
    /// The positions in the service call log after which repeated steps may use new idempotency keys, for
    /// example because of a rewind or restart.
    private var resetIndices: [Int] = []
    /// The positions in the service call log at which this actor was restored individually.
    private var actorRestores: [Int] = []
    /// The service calls that the last rewind or restart interrupted. `check` clears the list after verifying
    /// them.
    private var interruptedCalls: [MockServices.Effect] = []
    /// The idempotency keys of the calls that compensated `interruptedCalls`. They are not expected in the
    /// history, because a rewind deletes their entries.
    private var discardedKeys: [String] = []
    /// Non-nil if the current execution was cancelled. `rollback` is whether the command requested
    /// compensation, and `earlierHooks` is the number of `onCancel` calls before the command.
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
        try Ledger(calls: actor.effects.filter { $0.offset >= lastRestoreIndex }.map(\.element))
            .checkRefunds()
        guard actor.exists, !actor.isParked else { return }
        let current = actor.effects.filter { $0.offset >= firstEffectIndex }.map(\.element)
        // Do not look for in-flight or crashed calls in the history. A step may be recorded only when an
        // attempt ends.
        let inFlight = current.filter { $0.outcome == .inFlight }.map(\.key)
        if !interruptedCalls.isEmpty {
            discardedKeys += current.filter { $0.step == ServiceClient.compensationStep }.map(\.key)
        }
        let exempt = inFlight + discardedKeys
        let ended = current.filter { $0.outcome != .lostInCrash && !exempt.contains($0.key) }
        try await checkHistory(contains: ended + interruptedCalls, actor)
        let isChild = actor.key == ActorKeys.child
        let isRolledBack = actor.status == "cancelled" && (cancellation?.rollback == true || isChild)
        var state: Ledger.RunState = ["completed", "waiting"].contains(actor.status) ? .successful : .unknown
        if isRolledBack || actor.status == "failed" { state = .reversed }
        try Ledger(calls: current).checkBalance(of: state)
        if actor.status != "paused" {
            let refunds: [MockServices.Effect] = current.filter { $0.reversedKey != nil }
            try Ledger(calls: interruptedCalls + refunds).checkBalance(of: .reversed)
        }
        if let cancellation, actor.status == "cancelled" {
            try verify(
                actor.list(Self.name).count == cancellation.earlierHooks + 1, "onCancel runs once",
                "\(actor.list(Self.name).count - cancellation.earlierHooks) calls; \(actor.runSummary)")
        }
        if actor.status != "paused" { interruptedCalls = [] }
        // Exclude the child's finished calls from later checks, because its parent can restart it at any
        // time.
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
            // A rewind or restart between two calls allows a new key. For child and compensation calls the
            // order is unknown, so a rewind or restart at any time allows one.
            let isAmbiguous = actor.key == ActorKeys.child || effect.step == ServiceClient.compensationStep
            guard let previous = all[..<index].lastIndex(where: { $0.workID == effect.workID }),
                !resetIndices.contains(where: { isAmbiguous || (previous < $0 && $0 <= index) })
            else { continue }
            // An actor restore can revert or reorder earlier jobs. In that case, this job may get a new key.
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
        var missing = effects
        var history = ""
        // Skip the finished calls of a paged fan-out, which deletes each finished page from the history.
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
            // A crash during this command may have repeated steps with their old idempotency keys. Allow new
            // keys after those repeated calls too.
            let known = Set(actor.world.effectsBeforeLine.map(\.key))
            let repeated = actor.effects.last { $0.offset >= effectCount && known.contains($0.element.key) }
            if let repeated { resetIndices.append(repeated.offset + 1) }
        }
        firstEffectIndex = effectCount
        cancellation = nil
        resetIndices.append(effectCount)
    }

    mutating func restore(from backup: Self, _ scope: RestoreScope, _ actor: TestActor) {
        firstEffectIndex = actor.world.effectsBeforeLine.count
        lastRestoreIndex = firstEffectIndex
        if scope == .actor { actorRestores.append(firstEffectIndex) }
        // Allow new idempotency keys if the restore undoes a rewind or restart, or may have discarded an
        // approval or stop message. Each of these changes the keys of later calls.
        if resetIndices != backup.resetIndices || actor.model(of: Approvals.self).isUsed {
            resetIndices.append(firstEffectIndex)
        }
        interruptedCalls = []
        cancellation = backup.cancellation
    }
}
