import ApusBase
import ApusClusterCore
import ApusProtocol
import ApusTransport

/// The workload of whole-node clients, which make one request at a time. Only some reads have a deadline.
extension Simulation {
    func startNextRequest(_ index: Int) {
        guard let wholeRun, wholeRun.callers[index].call == nil, !stopsCalling else { return }
        func number(_ count: Int) -> Int { Int(draw(0...UInt64(count - 1))) }
        let plan = wholeRun.plan
        if plan.hasPoison, randomBool(10) { return callTrappingActor(index) }
        let account = WholeRun.address("account", number(plan.accountCount))
        var (kind, target) = (WholeCaller.Kind.bump, account)
        let operation: RequestFrame.Operation
        switch draw(0...(plan.hasJobs ? 99 : 84)) {
        case 0..<20: operation = .call(action: "bump", input: .null)
        // Destroy the actor only if it exists. A rejected destroy is not deduplicated, so a delayed duplicate
        // could succeed later.
        case 27..<30 where wholeRun.callers[index].scratchCount != nil:
            (kind, target, operation) = (.scrap, wholeRun.callers[index].scratchAddress, .destroy)
        case 20..<30:
            (kind, target) = (.scratch, wholeRun.callers[index].scratchAddress)
            operation = .call(action: "bump", input: .null)
        case 30..<45: (kind, operation) = (.look, .call(action: "look", input: .null))
        case 45..<70:
            kind = .transfer
            let input = #"{"to":"\#(number(plan.accountCount))","amount":\#(draw(0...60))}"#
            operation = .call(action: "transfer", input: Payload(input))
        case 70..<85:
            (kind, target) = (.order, WholeRun.address("teller", number(plan.tellerCount)))
            let (from, to) = (number(plan.accountCount), number(plan.accountCount))
            var order = #"{"from":"\#(from)","to":"\#(to)","amount":\#(draw(0...60)),"way":\#(number(3))"#
            if plan.hasAudits { order += #","auditor":"\#(number(plan.tellerCount))""# }
            order += "}"
            operation = .send(queue: "orders", body: Payload(order))
        default:
            let id = wholeRun.nextJob
            self.wholeRun?.nextJob += 1
            (kind, target) = (.job(id), WholeRun.address("errand", number(plan.errandCount)))
            let rest = randomBool(50) ? 0 : draw(1...(randomBool(20) ? 4_000 : 300))
            let flops = randomBool(70) ? 0 : number(3)
            let job = Payload(
                #"{"id":\#(id),"restMillis":\#(rest),"isOnce":\#(randomBool(30)),"flops":\#(flops)}"#)
            operation =
                randomBool(50)
                ? .send(queue: "jobs", body: job) : .request(queue: "jobs", body: job, timeoutMillis: nil)
        }
        startCall(kind, operation, target, index)
    }

    func startCall(
        _ kind: WholeCaller.Kind, _ operation: RequestFrame.Operation, _ target: ActorAddress, _ index: Int
    ) {
        let counter = counter(target)
        var deadline: UInt64?
        switch kind {
        case .bump: checker.recordIncrementRequest(counter)
        // Only reads get a deadline, because a write that times out has an unknown outcome.
        case .look where randomBool(50): deadline = now + draw(100_000...3_000_000)
        default: break
        }
        wholeRun?.callers[index].lastSequence += 1
        wholeRun?.callers[index].call = WholeCaller.Call(
            kind: kind, target: target, calledAt: now, deadline: deadline,
            lowerBound: checker.ackedMax[counter] ?? 0)
        guard let answers = wholeRun?.callers[index].results else { return }
        driveRouter(index) { core, elapsed, effects in
            core.connect(now: elapsed, &effects)
            _ = core.begin(
                target, operation, deadline: deadline.map { .microseconds(Int64($0)) }, now: elapsed,
                &effects
            ) { answers.add($0) }
        }
    }

    /// Returns the ID under which `Checker` tracks the account's counter.
    private func counter(_ account: ActorAddress) -> PartitionID {
        PartitionID(rawValue: account.key.parts.first.flatMap { UInt32($0) } ?? 0)
    }

    func receiveResult(_ index: Int, _ result: Result<ActorReply, ClientError>) {
        guard let caller = wholeRun?.callers[index], let call = caller.call else { return }
        if let deadline = call.deadline, now > deadline + Self.timeoutToleranceMicros {
            checker.fail("A63: client \(index) has its answer from \(call.target) after its time was over")
        }
        if settings.recordsHistory { report.callTimes[index, default: []].append(call.calledAt...now) }
        let reply: ActorReply
        do throws(ClientError) { reply = try result.get() } catch {
            return handleCallError(error, call, index)
        }
        addTrace("client \(index): \(call.target) answers request \(caller.lastSequence): \(reply)")
        wholeRun?.callers[index].call = nil
        report.acknowledgedCount += 1
        mixIntoHash(now, caller.lastSequence)
        switch call.kind {
        case .bump:
            wholeRun?.callers[index].increments[call.target, default: 0] += 1
            checkCount(reply, call, index)
        case .look: checkCount(reply, call, index)
        case .scratch:
            let wanted = (wholeRun?.callers[index].scratchCount ?? 0) + 1
            wholeRun?.callers[index].scratchCount = wanted
            guard case .output(let output) = reply, output.text == "\(wanted)" else {
                return checker.fail("I12: \(call.target) says \(reply), it has counted \(wanted)")
            }
        case .scrap: wholeRun?.callers[index].scratchCount = nil
        case .transfer:
            guard case .output(let output) = reply, output.text == "true" else { break }
            wholeRun?.callers[index].sent[call.target, default: 0] += 1
        case .order: wholeRun?.callers[index].orderCount += 1
        case .sip: wholeRun?.callers[index].poisonIncrements += 1
        case .gulp: checker.fail("I21: \(call.target) has survived: \(reply)")
        case .dose: break
        case .job(let job): wholeRun?.callers[index].jobs.append(job)
        }
        events.schedule(.clientTurn(index), at: now + draw(1_000...(wholeRun?.plan.pauseMicrosMax ?? 1_000)))
    }

    private func checkCount(_ reply: ActorReply, _ call: WholeCaller.Call, _ index: Int) {
        guard case .output(let output) = reply, let result = UInt64(output.text) else {
            return checker.fail("client \(index) hears \(reply) of \(call.target)")
        }
        mixIntoHash(result)
        let isRead = if case .look = call.kind { true } else { false }
        let counted = SimulatedCall(
            kind: isRead ? .read : .increment, client: index,
            sequence: wholeRun?.callers[index].lastSequence ?? 0,
            attempt: 0,
            partition: counter(call.target))
        checker.checkResult(counted, result, lowerBound: call.lowerBound)
        guard settings.recordsHistory else { return }
        report.history.append(
            SimulatedOperation(
                client: index, partition: Int(counted.partition.rawValue), isRead: isRead,
                calledAt: call.calledAt, returnedAt: now, result: result))
    }

    private func handleCallError(_ error: ClientError, _ call: WholeCaller.Call, _ index: Int) {
        switch error {
        // A full queue is acceptable. The rejection is final for this sequence number (A13), so nothing was
        // enqueued.
        case .actor(let error) where error.code == "full": break
        case .actor(.deadlineExceeded) where call.deadline != nil: report.timeoutCount += 1
        case _ where isExpectedTrapError(call, error): report.trapErrorCount += 1
        case .timedOut where call.deadline.map({ $0 <= now }) ?? false: report.timeoutCount += 1
        default: return checker.fail("client \(index) hears \(error) of \(call.target)")
        }
        wholeRun?.callers[index].call = nil
        events.schedule(.clientTurn(index), at: now + draw(20_000...200_000))
    }
}
