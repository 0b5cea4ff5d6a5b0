import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore

/// Builds the JSON documents that describe an actor and its run's history to clients and operators.
enum ActorDescription {
    static func of(_ actor: LiveActor) -> Payload {
        if actor.lifecycle.isActive, !actor.isParked { actor.run.describe() }
        return describe(
            actor.address, createdAt: actor.createdAt, state: actor.instance.encodedState, input: actor.input,
            run: actor.run.record, parking: actor.parking, queues: actor.parts.queues.mailbox.counts,
            undelivered: actor.parts.outbox.undelivered(actor), schedules: actor.parts.schedules.table,
            isAwake: !actor.isParked,
            next: actor.run.nextEvent, attributes: actor.parts.attributes.record,
            retention: RetentionStatus(isKept: (try? actor.parts.retention.isKept(actor)) == true))
    }

    /// - Parameter parking: why this node does not run the actor, if the run record has no such reason.
    static func of(
        _ stored: StoredActor, messages: [StoredItem], undelivered: [StoredItem], _ schedules: ScheduleTable,
        parking: Parking? = nil, attributes: [UInt8]? = nil, retention: RetentionStatus = RetentionStatus()
    ) throws -> Payload {
        var counts: [String: Int] = [:]
        for item in messages { counts[try QueuedMessage.decode(item.body).queue, default: 0] += 1 }
        let run = try stored.runRecord()
        let lost = try UndeliveredMessages(undelivered)
        return describe(
            stored.address, createdAt: stored.createdAt, state: stored.state ?? [], input: stored.input,
            run: run, parking: run?.parking ?? parking,
            queues: counts.map { ($0.key, $0.value) }.sorted { $0.0 < $1.0 }, undelivered: lost,
            schedules: schedules, isAwake: false, next: stored.nextWake(besides: schedules),
            attributes: attributes.flatMap { try? AttributeRecord.decode($0) },
            retention: retention)
    }

    private static func describe(
        _ address: ActorAddress, createdAt: UInt64, state: [UInt8], input: [UInt8]?, run: RunRecord?,
        parking: Parking?, queues: [(queue: String, count: Int)], undelivered: UndeliveredMessages,
        schedules: ScheduleTable, isAwake: Bool, next: UInt64?, attributes: AttributeRecord?,
        retention: RetentionStatus
    ) -> Payload {
        var json = JSONText()
        json.object { json in
            json.address(address)
            json.member("createdAt") { $0.time(createdAt) }
            json.member("awake") { $0.raw(isAwake ? "true" : "false") }
            retention.write(&json)
            json.member("state") { $0.value(state.isEmpty ? Array("null".utf8) : state) }
            if let input { json.member("input") { $0.value(input) } }
            if let attributes { json.member("attributes") { $0.attributes(attributes) } }
            if let run { json.member("run") { write(run, parking, next: next, &$0) } }
            if let links = run?.links { write(links, &json) }
            json.member("queues") { json in
                json.object { json in
                    for (queue, count) in queues { json.member(queue) { $0.raw(String(count)) } }
                }
            }
            if undelivered.count > 0 { json.member("undelivered") { write(undelivered, &$0) } }
            if !schedules.schedules.isEmpty {
                json.member("schedules") { ScheduleDescription.write(schedules, &$0) }
            }
        }
        return Payload(json.bytes)
    }

    /// - Parameter next: the run's next wake time, if it has one.
    private static func write(
        _ run: RunRecord, _ parking: Parking?, next: UInt64?, _ json: inout JSONText
    ) {
        json.object { json in
            json.member("status") { $0.string(parking?.statusName ?? run.status.name) }
            json.member("since") { $0.time(parking?.since ?? run.since) }
            json.member("startedAt") { $0.time(run.startedAt) }
            if let parking {
                json.member("reason") { $0.string(parking.reason) }
            } else if !run.detail.isEmpty {
                json.member(run.status.isSuspended ? "reason" : "waitingFor") { $0.string(run.detail) }
            }
            json.member("explanation") { $0.string(RunExplanation.text(run, parking, next: next)) }
            DiagnosisDescription.write(run, parking, &json)
            if !run.openOperations.isEmpty { json.member("open") { write(run.openOperations, &$0) } }
            if let output = run.output { json.member("output") { $0.value(output) } }
            if let failure = run.failure { json.member("failure") { write(failure, &$0) } }
            if let previous = run.lineage.previous { json.member("previous") { write(previous, &$0) } }
            if !run.steering.isEmpty { json.member("steering") { write(run.steering, &$0) } }
            if !run.strikes.isEmpty { json.member("strikes") { write(run.strikes, &$0) } }
        }
    }

    private static func write(_ links: RunLinks, _ json: inout JSONText) {
        if let parent = links.parent { json.member("parent") { $0.string(parent) } }
        guard !links.callers.isEmpty else { return }
        json.member("callers") { json in
            json.array { json in for caller in links.callers { json.element { $0.string(caller) } } }
        }
    }

    /// Writes a summary of the run that preceded an operator's restart.
    private static func write(_ previous: RunLineage.Previous, _ json: inout JSONText) {
        json.object { json in
            json.member("status") { $0.string(previous.status.name) }
            json.member("startedAt") { $0.time(previous.startedAt) }
            json.member("endedAt") { $0.time(previous.endedAt) }
            if let failure = previous.failure { json.member("failure") { write(failure, &$0) } }
        }
    }

    private static func write(_ steering: [CommandRecord], _ json: inout JSONText) {
        writeObjects(for: steering, &json) { record, json in
            json.member("at") { $0.time(record.time) }
            json.member("command") { $0.string(record.command) }
            if !record.by.isEmpty { json.member("by") { $0.string(record.by) } }
            json.member("outcome") { $0.string(record.outcome) }
        }
    }

    private static func write(_ operations: [ActiveOperation], _ json: inout JSONText) {
        writeObjects(for: operations, &json) { operation, json in
            write(operation.path, &json)
            json.member("kind") { $0.string("\(operation.kind)") }
            json.member("status") { $0.string("\(operation.status)") }
            switch operation.kind {
            case .join, .race: json.member("branchCount") { $0.raw(String(operation.count)) }
            case .step, .rollback:
                json.member("attempts") { $0.raw(String(operation.count)) }
                json.member("attemptStartedAt") { $0.time(operation.startedAt) }
            case .branch, .next, .wait: break
            }
        }
    }

    /// Writes the `path` member. Also writes `segments` if a name contains a slash, which makes `path`
    /// ambiguous.
    private static func write(_ path: HistoryPath, _ json: inout JSONText) {
        let text = path.description
        json.member("path") { $0.string(text) }
        guard text.utf8.count(where: { $0 == UInt8(ascii: "/") }) >= path.components.count else { return }
        json.member("segments") { json in
            json.array { json in
                for component in path.components { json.element { $0.string(component.description) } }
            }
        }
    }

    private static func write(_ strikes: [Strike], _ json: inout JSONText) {
        writeObjects(for: strikes, &json) { strike, json in
            json.member("at") { $0.time(strike.time) }
            json.member("reason") { $0.string(strike.reason) }
        }
    }

    /// Writes an array with one object for each item.
    private static func writeObjects<Item>(
        for items: [Item], _ json: inout JSONText, _ members: (Item, inout JSONText) -> Void
    ) {
        json.array { json in
            for item in items { json.element { $0.object { members(item, &$0) } } }
        }
    }

    /// Writes the number of undeliverable messages, and the most recent ones.
    private static func write(_ messages: UndeliveredMessages, _ json: inout JSONText) {
        json.object { json in
            json.member("count") { $0.raw(String(messages.count)) }
            json.member("last") { json in
                json.array { json in
                    for message in messages.kept { json.element { write(message, &$0) } }
                }
            }
        }
    }

    private static func write(_ message: UndeliveredMessage, _ json: inout JSONText) {
        json.object { json in
            json.member("at") { $0.time(message.time) }
            json.member("to") { $0.string(message.target.description) }
            json.member("queue") { $0.string(message.queue) }
            json.member("body") { $0.value(message.body) }
            if case .failure(let error)? = try? ReplyRecord.decode(message.error) {
                json.member("error") { $0.string("\(error.group).\(error.code): \(error.message)") }
            }
        }
    }

    private static func write(_ failure: FailureRecord, _ json: inout JSONText) {
        json.object { json in
            json.member("type") { $0.string(failure.type) }
            json.member("message") { $0.string(failure.message) }
        }
    }

    static func history(
        of address: ActorAddress, _ id: ActorID, _ lineage: RunLineage, _ entries: [HistoryEntry],
        _ steering: [CommandRecord], in store: StoreIdentity
    ) -> Payload {
        let run = LiveActor.runName(store, address, id, lineage)
        let cancelled = cancelledBranches(entries)
        var json = JSONText()
        json.object { json in
            json.address(address)
            json.member("entries") { json in
                json.array { json in
                    for entry in entries where !entry.operation.kind.isHidden {
                        let isCancelled = isInside(entry, of: cancelled)
                        let name = lineage.stepName(run, entry.sequence)
                        json.element { write(entry, name, isCancelled: isCancelled, &$0) }
                    }
                }
            }
            if !steering.isEmpty { json.member("steering") { write(steering, &$0) } }
        }
        return Payload(json.bytes)
    }

    /// Returns the paths of the cancelled branches.
    static func cancelledBranches(_ entries: [HistoryEntry]) -> Set<[PathComponent]> {
        var paths: Set<[PathComponent]> = []
        for entry in entries {
            for name in entry.operation.cancelledBranches {
                paths.insert(entry.path.components + [.name(name)])
            }
        }
        return paths
    }

    /// Whether an operation belongs to one of the branches.
    static func isInside(_ entry: HistoryEntry, of branches: Set<[PathComponent]>) -> Bool {
        guard !branches.isEmpty else { return false }
        let path = entry.path.components
        return path.indices.contains { branches.contains(Array(path[..<$0])) }
    }

    /// - Parameter isCancelled: whether the entry is in a cancelled branch, and so can no longer finish.
    static func write(
        _ entry: HistoryEntry, _ run: [UInt8], isCancelled: Bool, _ json: inout JSONText
    ) {
        json.object { json in
            json.member("sequence") { $0.raw(String(entry.sequence)) }
            write(entry.path, &json)
            json.member("kind") { $0.string("\(entry.operation.kind)") }
            json.member("at") { $0.time(entry.recordedAt) }
            if [.step, .rollback].contains(entry.operation.kind) {
                // Operators use the key to find the step's request in an external service.
                let key = entry.idempotencyKey(run: run)
                json.member("idempotencyKey") { $0.string(key) }
                if entry.operation.isOutcomeUnknown { json.member("outcome") { $0.string("unknown") } }
            }
            write(entry.operation, isCancelled: isCancelled, &json)
        }
    }

    private static func write(
        _ operation: HistoryOperation, isCancelled: Bool, _ json: inout JSONText
    ) {
        func status(_ text: String) {
            let isOpen = ["running", "retrying", "sleeping", "waiting"].contains(text)
            json.member("status") { $0.string(isCancelled && isOpen ? "cancelled" : text) }
        }
        switch operation {
        case .step(let state, let attempts, let failures, let startedAt),
            .rollback(let state, let attempts, let failures, let startedAt):
            json.member("startedAt") { $0.time(startedAt) }
            json.member("attempts") { $0.raw(String(attempts)) }
            status(name(of: state, attempts))
            write(state, failures, &json)
        case .turn(.completed(let value)):
            status("completed")
            json.member("value") { $0.value(value) }
        case .turn(.failed(let failure)):
            status("failed")
            json.member("failure") { write(failure, &$0) }
        case .sleep(let until, let done):
            status(done ? "completed" : "sleeping")
            json.member("until") { $0.time(until) }
        case .next(let deadline, let taken):
            status(taken.map { $0.isEmpty ? "timedOut" : "completed" } ?? "waiting")
            if let deadline { json.member("deadline") { $0.time(deadline) } }
            if let taken { json.member("messages") { write(taken, &$0) } }
        case .loop(let iteration, _, let result):
            status(result == nil ? "running" : "completed")
            json.member("iteration") { $0.raw(String(iteration)) }
            if let result { json.member("value") { $0.value(result) } }
        case .completion(let message):
            status("completed")
            json.member("message") { $0.raw(String(message)) }
        case .send(let sent):
            status("completed")
            json.member("to") { $0.string(sent.target) }
        case .checkpoint, .iteration, .items: status("completed")
        case .version(let version):
            status("completed")
            json.member("value") { $0.raw(String(version)) }
        case .attempt(let failure):
            status(failure == nil ? "completed" : "failed")
            if let failure { json.member("failure") { write(failure, &$0) } }
        case .join(let branches):
            status(branches.allSatisfy(\.hasCompleted) ? "completed" : "failed")
            json.member("branches") { write(branches, &$0) }
        case .race(let branches):
            status(branches.contains(where: \.hasCompleted) ? "completed" : "failed")
            json.member("branches") { write(branches, &$0) }
        case .call(let sent, let deadline, let state):
            json.member("to") { $0.string(sent.target) }
            if let deadline { json.member("deadline") { $0.time(deadline) } }
            switch state {
            case .waiting: status("waiting")
            case .timedOut: status("timedOut")
            case .answered(let reply): write(reply: reply, &json)
            }
        }
    }

    private static func name(of state: StepState, _ attempts: UInt64) -> String {
        switch state {
        case .started: "running"
        case .completed: "completed"
        case .retrying: attempts == 0 ? "due" : "retrying"
        case .failed(_, let timedOut): timedOut ? "timedOut" : "failed"
        case .uncommitted(_, let failure): failure.isCommitPending ? "running" : "failed"
        }
    }

    private static func write(_ state: StepState, _ failures: [AttemptRecord], _ json: inout JSONText) {
        switch state {
        case .started: break
        case .completed(let value): json.member("value") { $0.value(value) }
        case .retrying(let at, _): if at > 0 { json.member("retryAt") { $0.time(at) } }
        case .failed(let failure, _): json.member("failure") { write(failure, &$0) }
        case .uncommitted(let value, let failure):
            json.member("value") { $0.raw(value) }
            json.member("failure") { write(failure, &$0) }
        }
        guard !failures.isEmpty else { return }
        json.member("failures") { json in
            writeObjects(for: failures, &json) { attempt, json in
                json.member("type") { $0.string(attempt.failure.type) }
                json.member("message") { $0.string(attempt.failure.message) }
                json.member("startedAt") { $0.time(attempt.startedAt) }
                json.member("endedAt") { $0.time(attempt.endedAt) }
            }
        }
    }

    private static func write(_ branches: [BranchRecord], _ json: inout JSONText) {
        writeObjects(for: branches, &json) { branch, json in
            json.member("name") { $0.string(branch.name) }
            switch branch.outcome {
            case .completed(let value):
                json.member("status") { $0.string("completed") }
                json.member("value") { $0.value(value) }
            case .failed(let failure):
                json.member("status") { $0.string("failed") }
                json.member("failure") { write(failure, &$0) }
            case .cancelled: json.member("status") { $0.string("cancelled") }
            }
        }
    }

    private static func write(reply: [UInt8], _ json: inout JSONText) {
        let result = try? ReplyRecord.decode(reply)
        json.member("status") { $0.string(result?.isSuccess ?? false ? "completed" : "failed") }
        switch result {
        case .success(.output(let output)): json.member("value") { $0.value(output.bytes) }
        case .failure(let error): json.member("failure") { write(FailureRecord(describing: error), &$0) }
        default: break
        }
    }

    private static func write(_ taken: [TakenMessage], _ json: inout JSONText) {
        writeObjects(for: taken, &json) { message, json in
            json.member("id") { $0.raw(String(message.number)) }
            json.member("queue") { $0.string(message.queue) }
            json.member("body") { $0.value(message.body) }
        }
    }
}

extension Parking {
    /// The run status that is reported for a parked actor.
    var statusName: String { cause == .quarantined ? "quarantined" : "parked" }
}

extension BranchRecord {
    fileprivate var hasCompleted: Bool { if case .completed = outcome { true } else { false } }
}

extension Result {
    fileprivate var isSuccess: Bool { if case .success = self { true } else { false } }
}

extension StoredActor {
    /// The run's wake time in microseconds since 1970; nil if there is none or a schedule is due first.
    fileprivate func nextWake(besides schedules: ScheduleTable) -> UInt64? {
        guard case .at(let time) = WakeTime(stored: wakeAt), time != schedules.wake?.rawValue else {
            return nil
        }
        return time
    }
}
