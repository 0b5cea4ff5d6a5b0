import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusStorage
import ApusTransport
import ApusWorkflowCore

/// Handles traps in actor code. The traps really occur, so host rounds run on a disposable `SteppingThread`.
/// A trap that may have corrupted memory must end its process, and only that exit is simulated.
extension Simulation {
    func makeSteppedTraps(_ port: TrapPort) -> SteppedTraps? {
        wholeRun?.steppingThread.map { thread in
            SteppedTraps(on: thread, isFatal: { port.recordTrap($0) }, endProcess: { port.requestExit() })
        }
    }

    // MARK: Clients

    func callTrappingActor(_ index: Int) {
        guard let target = wholeRun?.faultingActor.address else { return }
        switch draw(0...9) {
        case 0..<6: startCall(.sip, .call(action: "sip", input: .null), target, index)
        case 6..<8: startCall(.gulp, .call(action: "gulp", input: Payload("\(Int.max)")), target, index)
        default:
            let place = draw(0...UInt64(Poison.TrapTrigger.TrapSite.allCases.count - 1))
            let dose = Payload(#"{"amount":\#(Int.max),"place":\#(place)}"#)
            startCall(.dose, .send(queue: "doses", body: dose), target, index)
        }
    }

    /// Returns whether an error is expected from the trapping actor. Such a call had no effect.
    func isExpectedTrapError(_ call: WholeCaller.Call, _ error: ClientError) -> Bool {
        guard case .actor(let refusal) = error, refusal.group == "actor" else { return false }
        switch call.kind {
        case .gulp: return ["code_trapped", "quarantined"].contains(refusal.code)
        case .sip, .dose: return refusal.code == "quarantined"
        default: return false
        }
    }

    // MARK: Processes

    /// Checks and counts the traps that occurred in actor code during a host round. Returns whether the
    /// process keeps running.
    func survivesTraps(_ index: Int, _ process: SimulatedProcess, _ node: WholeNode) -> Bool {
        guard node.traps.hasPendingEvents, let wholeRun else { return true }
        let partition = wholeRun.ring.partition(of: wholeRun.faultingActor.address)
        let strikes = wholeRun.committedState.strikes(wholeRun.faultingActor.address)
        for trap in node.traps.takeEntries() {
            addTrace("m\(index): \(trap.location) traps\(trap.isFatal ? ", and its process is to end" : "")")
            mixIntoHash(now, UInt64(strikes))
            report.traps += 1
            let isOwner =
                node.epochs[partition].map { $0 >= wholeRun.committedState[partition].epoch } ?? false
            if let breach = wholeRun.faultingActor.checkTrap(
                trap.location, strikes: strikes, isOwner: isOwner)
            {
                checker.fail(breach)
            }
            guard trap.isFatal else { continue }
            node.strikesBefore = strikes
            // In 30% of cases, exit early, because memory corruption can crash a process before it records
            // the trap.
            guard randomBool(30) else { continue }
            events.schedule(
                .exitAfterTrap(machine: index, process: process.number), at: now + draw(0...5_000))
        }
        guard node.traps.mustExit else { return true }
        exitAfterTrap(index, node)
        return false
    }

    func exitAfterTrap(_ index: Int, _ node: WholeNode) {
        guard let wholeRun else { return }
        let strikes = wholeRun.committedState.strikes(wholeRun.faultingActor.address)
        if let breach = self.wholeRun?.faultingActor.recordExit(isWritten: strikes > node.strikesBefore) {
            checker.fail(breach)
        }
        report.trapExitCount += 1
        stop(index, "\(wholeRun.faultingActor.address) has ended it")
        events.schedule(.start(machine: index), at: now + draw(1_000...1_000_000))
    }
}

extension CommittedState {
    private func run(of address: ActorAddress) -> RunRecord? {
        self[identity.ring.partition(of: address)].rows.row(at: address)?.stored.run
            .flatMap { try? RunRecord.decode($0) }
    }

    /// Returns how many threads or processes the actor's traps have terminated.
    func strikes(_ address: ActorAddress) -> Int { run(of: address)?.strikes.count ?? 0 }

    func isQuarantined(_ address: ActorAddress) -> Bool { run(of: address)?.parking?.cause == .quarantined }
}
