import ApusBase
import ApusClusterCore
import ApusReplicationCore

/// Handles the calls that workflow steps make to the mock service, and checks their invariants.
extension Simulation {
    func takeEffects(_ index: Int, _ process: SimulatedProcess, _ node: WholeNode) {
        guard node.port.hasPendingEvents, let plan = wholeRun?.plan else { return }
        let (calls, observedResults) = node.port.take()
        for observedResult in observedResults {
            if let breach = wholeRun?.mockService.record(observedResult) { checker.fail(breach) }
        }
        for call in calls {
            check(call, at: index, node)
            guard let id = wholeRun?.mockService.begin(call, machine: index, process: process.number) else {
                continue
            }
            addTrace("m\(index) calls the world: \(call.key), attempt \(call.attempt)")
            mixIntoHash(now, UInt64(call.attempt))
            let late = injectsFaults ? plan.replyMicrosMax : Self.healedReplyMicrosMax
            events.schedule(.world(call: id), at: now + draw(100...late))
        }
    }

    private static let healedReplyMicrosMax: UInt64 = 20_000

    /// Checks that no effect starts after its result is recorded (I16) or before its retry time (I14). A
    /// deposed owner is exempt, because it may not know yet that it was replaced (D41).
    private func check(_ call: MockServicePort.Call, at index: Int, _ node: WholeNode) {
        if let wholeRun, let kind = try? ActorKind("errand") {
            let errand = ActorAddress(kind: kind, key: call.actorKey)
            if wholeRun.committedState[wholeRun.ring.partition(of: errand)].rows.row(at: errand) == nil {
                checker.fail("I17: m\(index) begins an effect of \(errand), whose making is not committed")
            }
        }
        guard let fact = wholeRun?.committedState.steps[call.key] else { return }
        guard let epoch = node.epochs[fact.partition], epoch >= fact.epoch else {
            wholeRun?.mockService.lateCallCount += 1
            return
        }
        if fact.isDone {
            checker.fail("I16: m\(index) begins effect \(call.key) again, whose result is recorded")
        }
        if let retryAt = fact.retryAt, retryAt > time.rawValue + (wholeRun?.plan.timeErrorMicros ?? 0) {
            checker.fail("I14: m\(index) repeats effect \(call.key) before \(retryAt)")
        }
    }

    /// Shifts a machine's wall clock by seconds to hours, or corrects it.
    func setClock(_ index: Int) -> Bool {
        // Shift the clock only while the host is running. A host trusts the clock at startup, so it cannot
        // detect an earlier jump.
        guard let clock = wholeRun?.clocks[index], machines[index].process?.node != nil else { return false }
        let limit: UInt64 = randomBool(30) ? 2_000_000 : randomBool(50) ? 600_000_000 : 6 * 3_600_000_000
        let jump = Int64(draw(0...limit))
        clock.offsetMicros = clock.offsetMicros != 0 && randomBool(40) ? 0 : randomBool(50) ? jump : -jump
        addTrace("the clock of m\(index) is off by \(clock.offsetMicros) us")
        return true
    }

    /// Completes a call, or drops the response so that the step times out.
    func completeServiceCall(_ id: Int) {
        guard let plan = wholeRun?.plan, let call = wholeRun?.mockService.pendingCalls[id] else { return }
        if injectsFaults, randomBool(plan.unansweredPercent) { return }
        wholeRun?.mockService.pendingCalls[id] = nil
        if injectsFaults, randomBool(plan.failurePercent) {
            call.call.continuation.resume(throwing: MockServiceError.refused)
        } else {
            call.call.continuation.resume(returning: id)
        }
        wakeHost(call.machine)
    }

    /// I6, I12, I15, I20: at the end, all replicas agree and reflect exactly the clients' operations.
    func checkWholeNodeResults(_ map: ClusterMap) throws {
        guard let wholeRun else { return }
        for (number, partition) in map.partitions.enumerated() {
            let wanted = wholeRun.committedState.partitions[number]
            for member in partition.inSync {
                var stored = machines[Self.machine(member.node)].disk.partitions[number]
                stored.apply(through: stored.end.position)
                guard stored.end.position == wanted.position, stored.rows == wanted.rows else {
                    throw Violation(
                        "I6: p\(number) on m\(Self.machine(member.node)) differs from what is committed")
                }
                try checkStateStore(of: number, at: Self.machine(member.node), wanted.rows)
            }
            mixIntoHash(wanted.position.rawValue)
        }
        if let breach = wholeRun.finalViolation() { throw Violation(breach) }
    }

    /// Adds the whole-node statistics to the report.
    func addWholeNodeStatistics() {
        guard let wholeRun else { return }
        report.effects = wholeRun.mockService.callCount
        report.lateEffects = wholeRun.mockService.lateCallCount
        report.records = wholeRun.committedState.recordCount
    }
}
