import ApusBase
import ApusProtocol
import Foundation

/// Finds the schedule, queue or rollback that causes a problem in one actor. It wakes no actor.
///
/// An actor can change or move between the reads. The example then has fewer details, and the problem is
/// still listed.
struct ExampleReader {
    private static let timeoutMillis: UInt64 = 2_000

    let access: SearchAccess
    let service: any ActorService

    func example(of reason: ProblemReason, matching filter: ActorFilter) async -> ProblemExample? {
        var search = ActorSearch(filter, limit: 1)
        search.filter.fields = ["run", "schedules", "undelivered"]
        guard let (address, actor) = try? await access.page(search).actors.first else { return nil }
        return await example(of: reason, in: actor, at: address)
    }

    /// - Parameter actor: The actor's description.
    func example(
        of reason: ProblemReason, in actor: Payload, at address: ActorAddress
    ) async -> ProblemExample? {
        guard let status = actor["run"]?["status"]?.string else { return nil }
        var example = ProblemExample(address, status: RunStatus(rawValue: status))
        switch reason {
        case .failedSchedule: addSchedule(of: actor, to: &example)
        case .fullQueue: await addFullQueue(to: &example)
        case .deadLetters: await addDeadLetter(to: &example)
        case .owedRollback: await addRollback(to: &example)
        case .undelivered: example.message = actor["undelivered"]?["last"]?.elements?.last?["error"]?.string
        default: break
        }
        if example.isParked, example.advice == nil { example.advice = await read(ReadAdvice(), of: address) }
        return example
    }

    /// Adds the details that select the remedies for a run with an error.
    func addRunDetails(to example: inout ProblemExample, for reason: ProblemReason) async {
        let statuses: [RunStatus] = [.failed, .retrying, .rollingBack, .quarantined, .parked]
        guard reason == .inDoubt || statuses.contains(example.status) else { return }
        if example.advice == nil { example.advice = await read(ReadAdvice(), of: example.address) }
        if example.status == .quarantined { example.subject = await dueSchedule(of: example.address) }
        for child in example.advice?.awaitedChildren ?? [] {
            guard let address = ActorAddress(path: child.address), await isClosedByParent(address) else {
                continue
            }
            example.addClosedChild(child, childAdvice: await read(ReadAdvice(), of: address))
        }
    }

    private func isClosedByParent(_ address: ActorAddress) async -> Bool {
        let child: ActorDocument? = await reply(to: .describe, of: address)
        return child?.run?.closedBy == "parent"
    }

    private func dueSchedule(of address: ActorAddress) async -> ProblemExample.Subject? {
        guard let actor: ActorDocument = await reply(to: .describe, of: address), let run = actor.run else {
            return nil
        }
        let schedules: [ScheduleDocument] = actor.schedules ?? []
        let firings: [ListFirings.Firing] = await read(ListFirings(), of: address)?.firings ?? []
        if let name = firings.last(where: { $0.status == "running" })?.schedule {
            return .quarantinedSchedule(name, hasEnded: !schedules.contains { $0.name == name })
        }
        // A synchronous action that traps stores no firing, so its schedule remains due.
        let faultTime: Instant = run.strikes?.last?.at ?? run.since
        let due: ScheduleDocument? = schedules.first { $0.paused == nil && $0.next <= faultTime }
        return due.map { .quarantinedSchedule($0.name, hasEnded: false) }
    }

    private func addSchedule(of actor: Payload, to example: inout ProblemExample) {
        let schedules: [ScheduleDocument] = actor["schedules"]?.document([ScheduleDocument].self) ?? []
        let ended: [ListFirings.Firing] = actor["failedSchedules"]?.document([ListFirings.Firing].self) ?? []
        let failed = FailedSchedule(among: schedules, ended: ended)
        example.subject = failed?.subject
        example.message = failed?.message
    }

    private func addFullQueue(to example: inout ProblemExample) async {
        let queues: [ListQueues.Queue] = await read(ListQueues(), of: example.address)?.queues ?? []
        let deadLetterQueues: [String] = queues.compactMap(\.deadLetter)
        for queue in queues where !deadLetterQueues.contains(queue.name) {
            guard let capacity = queue.capacity, queue.count >= capacity else { continue }
            example.subject = .fullQueue(queue.name)
            example.advice = await read(ReadAdvice(), of: example.address)
            example.message = """
                queue "\(queue.name)" has \(queue.count) of \(capacity) messages, and the run is \
                \(example.status.rawValue)
                """
            return
        }
    }

    private func addDeadLetter(to example: inout ProblemExample) async {
        let queues: [ListQueues.Queue] = await read(ListQueues(), of: example.address)?.queues ?? []
        let deadLetterQueues: [String] = queues.compactMap(\.deadLetter)
        let filled = queues.first { $0.count > 0 && deadLetterQueues.contains($0.name) }
        guard let queue = filled else { return }
        let page = await read(ListMessages(queue: queue.name, limit: 1), of: example.address)
        guard let letter = page?.messages.first else { return }
        example.subject = .deadLetter(letter.id, queue: queue.name)
        example.advice = await read(ReadAdvice(), of: example.address)
        let error: String = letter.failure.map { "; message \(letter.id) failed: \($0.error.message)" } ?? ""
        example.message = "\(queue.count) in queue \"\(queue.name)\"" + error
    }

    private func addRollback(to example: inout ProblemExample) async {
        let page = await read(ListOwedRollbacks(), of: example.address)
        guard let rollback = page?.rollbacks.first else { return }
        if rollback.isReversedByHand {
            example.subject = .completedRollback
            example.message = "the rollback of \"\(rollback.operation)\" was \(rollback.error.message)"
            return
        }
        let canRetry: Bool = rollback.canRetry == true
        if rollback.hasExpiredKey, canRetry {
            example.subject = .expiredRollback(operation: rollback.operation)
        } else {
            example.subject = .rollback(rollback.id, operation: rollback.operation, canRetry: canRetry)
        }
        example.message = "the rollback of \"\(rollback.operation)\" failed: \(rollback.error.message)"
    }

    private func read<Read: ReadOperation>(_ read: Read, of address: ActorAddress) async -> Read.Output? {
        await reply(to: .read(read), of: address)
    }

    private func reply<Document: Decodable>(
        to operation: ActorRequest.Operation, of address: ActorAddress
    ) async -> Document? {
        let request = ActorRequest(target: address, operation: operation, timeLeftMillis: Self.timeoutMillis)
        switch try? await request.reply(from: service.submit) {
        case .document(let json)?, .output(let json)?: return json.document(Document.self)
        default: return nil
        }
    }
}

extension Payload {
    func document<Document: Decodable>(_ type: Document.Type) -> Document? {
        try? JSONDecoder().decode(type, from: Data(bytes))
    }
}
