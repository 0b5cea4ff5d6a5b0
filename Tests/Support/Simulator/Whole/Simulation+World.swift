import ApusBase
import ApusClusterCore
import ApusReplicationCore

/// Calls from steps to the mock service, and their invariants.
extension Simulation {
    func takeEffects(_ index: Int, _ process: SimulatedProcess, _ node: WholeNode) {
        guard node.port.hasNews, let plan = whole?.plan else { return }
        let (calls, observedResults) = node.port.take()
        for observedResult in observedResults {
            if let breach = whole?.world.note(observedResult) { checker.fail(breach) }
        }
        for call in calls {
            check(call, at: index, node)
            guard let id = whole?.world.begin(call, machine: index, process: process.number) else { continue }
            note("m\(index) calls the world: \(call.key), attempt \(call.attempt)")
            mark(now, UInt64(call.attempt))
            let late = isFaulty ? plan.answerMicrosMax : Self.healedAnswerMicrosMax
            events.plan(.world(call: id), at: now + draw(100...late))
        }
    }

    private static let healedAnswerMicrosMax: UInt64 = 20_000

    /// Checks that no effect starts after its result is recorded (I16) or before its retry time (I14). A
    /// deposed owner is exempt, because it may not know yet that it was replaced (D41).
    private func check(_ call: MockServicePort.Call, at index: Int, _ node: WholeNode) {
        if let whole, let kind = try? ActorKind("errand") {
            let errand = ActorAddress(kind: kind, key: call.errand)
            if whole.committed[whole.ring.partition(of: errand)].rows.row(at: errand) == nil {
                checker.fail("I17: m\(index) begins an effect of \(errand), whose making is not committed")
            }
        }
        guard let fact = whole?.committed.steps[call.key] else { return }
        guard let epoch = node.epochs[fact.partition], epoch >= fact.epoch else {
            whole?.world.lateCallCount += 1
            return
        }
        if fact.isDone {
            checker.fail("I16: m\(index) begins effect \(call.key) again, whose result is recorded")
        }
        if let retryAt = fact.retryAt, retryAt > time.rawValue + (whole?.plan.timeErrorMicros ?? 0) {
            checker.fail("I14: m\(index) repeats effect \(call.key) before \(retryAt)")
        }
    }

    /// Shifts a machine's wall clock by seconds to hours, or corrects it.
    func setClock(_ index: Int) -> Bool {
        // A host trusts the clock at startup, so earlier jumps are outside the guarantees.
        guard let clock = whole?.clocks[index], machines[index].process?.node != nil else { return false }
        let limit: UInt64 = happens(30) ? 2_000_000 : happens(50) ? 600_000_000 : 6 * 3_600_000_000
        let jump = Int64(draw(0...limit))
        clock.jump = clock.jump != 0 && happens(40) ? 0 : happens(50) ? jump : -jump
        note("the clock of m\(index) is off by \(clock.jump) us")
        return true
    }

    /// Completes a call, or drops the response so that the step times out.
    func completeServiceCall(_ id: Int) {
        guard let plan = whole?.plan, let call = whole?.world.open[id] else { return }
        if isFaulty, happens(plan.unansweredPercent) { return }
        whole?.world.open[id] = nil
        if isFaulty, happens(plan.refusedPercent) {
            call.call.continuation.resume(throwing: MockServiceError.refused)
        } else {
            call.call.continuation.resume(returning: id)
        }
        wakeHost(call.machine)
    }

    /// I6, I12, I15, I20: at the end, all replicas agree and reflect exactly the clients' operations.
    func checkWholeNodeResults(_ map: ClusterMap) throws {
        guard let whole else { return }
        for (number, partition) in map.partitions.enumerated() {
            let wanted = whole.committed.partitions[number]
            for member in partition.inSync {
                var stored = machines[Self.machine(member.node)].disk.partitions[number]
                stored.apply(through: stored.end.position)
                guard stored.end.position == wanted.position, stored.rows == wanted.rows else {
                    throw Violation(
                        "I6: p\(number) on m\(Self.machine(member.node)) differs from what is committed")
                }
                try checkTables(of: number, at: Self.machine(member.node), wanted.rows)
            }
            mark(wanted.position.rawValue)
        }
        if let breach = whole.finalViolation() { throw Violation(breach) }
    }

    /// Adds the whole-node statistics to the report.
    func addWholeNodeStatistics() {
        guard let whole else { return }
        report.effects = whole.world.callCount
        report.lateEffects = whole.world.lateCallCount
        report.records = whole.committed.recordCount
    }
}
