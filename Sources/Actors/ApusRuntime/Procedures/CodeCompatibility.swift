import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Logging

/// A stored action invocation or message, possibly written by a different version of the program.
enum PendingWork {
    case action(String, input: [UInt8])
    case message(queue: String, body: [UInt8])
    case creation(input: [UInt8])

    /// Extracts the action call, queue message or actor creation that `message` requests. Returns nil for
    /// responses and other built-in calls.
    init?(_ message: ActorMessage) {
        switch message.content {
        case .send(let queue, let body, _), .request(let queue, let body, _):
            self = .message(queue: queue, body: body)
        case .create(let input): self = .creation(input: input)
        case .startChild(let child): self = .creation(input: child.request.input ?? Payload.null.bytes)
        case .call(let action, let input): self = .action(action, input: input)
        case .destroy, .endChild, .cancelRun, .awaitRun, .withdrawWait, .limit, .finishResend, .answer,
            .returned:
            return nil
        }
    }

    /// Returns a finding if the kind does not declare the action or queue.
    func missingDeclaration(in kind: any ActorKindDefinition, prefix: String = "") -> DeployFinding? {
        let (noun, name, isDeclared) =
            switch self {
            case .action(let name, _): ("action", name, kind.actions.contains(kind.storedNames.action(name)))
            case .message(let name, _): ("queue", name, kind.queues[kind.storedNames.queue(name)] != nil)
            case .creation: ("", "", true)
            }
        guard !isDeclared else { return nil }
        let advice = "if you renamed it, declare it with `formerly: \"\(name)\"`"
        return DeployFinding("\(prefix)the code has no \(noun) \"\(name)\"", advice: advice)
    }

    /// Returns the reason that the kind cannot process the work, or nil if it can. This runs user-defined
    /// decoders.
    func problem(in kind: any ActorKindDefinition) -> String? {
        if let missing = missingDeclaration(in: kind) { return missing.reason }
        switch self {
        case .action(let name, let input):
            do {
                try kind.validate(input: input, of: kind.storedNames.action(name), origin: .stored)
            } catch {
                return "the input of action \"\(name)\" cannot be decoded: \(error.message)"
            }
        case .creation(let input):
            guard Payload(input) != .null else { return nil }
            do {
                try kind.validate(input: input, origin: .stored)
            } catch {
                return "the actor's input cannot be decoded: \(error.message)"
            }
        case .message(let name, let body):
            do {
                try kind.queues[kind.storedNames.queue(name)]?.validate(body: body, origin: .stored)
            } catch {
                return "the body for queue \"\(name)\" cannot be decoded: \(error.message)"
            }
        }
        return nil
    }

    /// Returns the problem of the work, or else the members of its value that the kind does not read.
    /// - Parameter failure: The start of the problem's text.
    func findings(in kind: any ActorKindDefinition, failure: String) -> [DeployFinding] {
        if let missing = missingDeclaration(in: kind, prefix: "\(failure): ") { return [missing] }
        if let problem = problem(in: kind) { return [DeployFinding("\(failure): \(problem)")] }
        let (type, bytes, subject): ((any Codable.Type)?, [UInt8], String) =
            switch self {
            case .action(let name, let input):
                (kind.inputType(of: kind.storedNames.action(name)), input, "the input of action \"\(name)\"")
            case .creation(let input): (kind.inputType(of: nil), input, "the actor's input")
            case .message(let name, let body):
                (
                    kind.queues[kind.storedNames.queue(name)]?.bodyType as? any Codable.Type, body,
                    "a message for queue \"\(name)\""
                )
            }
        guard let type else { return [] }
        return DeployFinding.findings(in: bytes, as: type, subject: subject).map(\.inPendingWork)
    }
}

/// Reports the stored values and pending work of an actor that this program cannot use.
struct CodeCompatibility: ActorProcedure {
    let actor: LiveActor

    /// Logs the unread properties of the loaded state. In a replay check, reports all findings of `stored`.
    func reviewState(_ stored: [UInt8]?) {
        if let check = actor.replayCheck, let stored {
            actor.runUserCode(.state) {
                let coding = actor.kind.stateCoding.reader(of: stored)
                DeployFinding.findings(in: stored, as: coding.type, subject: "the state", state: coding)
                    .forEach(check.report)
            }
        }
        for path in actor.instance.unreadPaths where actor.kind.stateCoding.markReported(path: path) {
            let remedy = DeployFinding.remedy(forUnread: path)
            shard.logger.warning(
                "\(address): State does not read \"\(path)\"; unless this is a rollback, \(remedy)")
        }
    }

    /// Reports the SQL migrations that were edited after this actor applied them. The actor keeps running.
    /// - Returns: the operations to record once the pending migrations have succeeded.
    func reviewMigrations(isNewActor: Bool) throws -> [TurnOperation] {
        guard !actor.kind.migrations.isEmpty else { return [] }
        let checksums = actor.kind.migrationChecksums
        let stored = isNewActor ? nil : try actor.storage.item([], in: .migration)
        var (problems, updated) = checksums.compare(with: stored, applied: .max)
        if !problems.isEmpty {
            // Ignore edits to migrations that this database has not applied. A restored database can be older
            // than the stored checksums.
            let applied = ActorDatabase.migrationCount(try parts.database.pages.page(1))
            (problems, updated) = checksums.compare(with: stored, applied: applied)
        }
        for problem in problems {
            actor.replayCheck?.report(DeployFinding(problem))
            if actor.kind.stateCoding.markReported(path: problem) {
                shard.logger.error("\(address): \(problem)")
            }
        }
        return updated == stored ? [] : [.put(.migration, id: [], updated)]
    }

    /// Blocks due schedules that the deployed code cannot run, and updates the actor's stalled status. In a
    /// replay check, only reports the problems.
    func reviewPendingWork(at time: Timestamp? = nil) {
        guard actor.lifecycle.isActive else { return }
        if let check = actor.replayCheck { return checkPendingWork(check) }
        if parts.schedules.blockUndeliverable(at: time ?? actor.now, actor) { parts.refreshTimes() }
        refreshStatus()
    }

    /// Marks the actor as stalled while the deployed code cannot handle one of its schedules or queued
    /// messages.
    func refreshStatus() {
        var reason = parts.schedules.table.blockedReason
        for (queue, _) in parts.queues.mailbox.counts where reason == nil && !actor.hasRunEnded {
            if actor.kind.deadLetters.contains(queue) { continue }
            reason =
                PendingWork.message(queue: queue, body: [])
                .missingDeclaration(in: actor.kind, prefix: "a queued message is waiting: ")?.reason
        }
        if run.status == .destroyed { reason = nil }
        actor.commit.awaitsDeploy = reason != nil
        guard reason != partition.actors.incompatibleActors[actor.id]?.reason else { return }
        if let reason { shard.logger.error("\(address) is stalled: \(reason)") }
        partition.actors.incompatibleActors[actor.id] = reason.map {
            Parking(undeliverableWork: $0, since: actor.now.rawValue)
        }
    }

    /// Reports to a replay check the repeating schedules that would not fire as the code states.
    func checkSchedules(beforeWakeHook earlier: ScheduleTable) {
        guard let check = actor.replayCheck else { return }
        let kind: any ActorKindDefinition = actor.kind
        let repeating: [Schedule] = parts.schedules.table.schedules.values.filter { !$0.isOneTime }
        for schedule in repeating.sorted(by: { $0.name < $1.name }) {
            let name: String = schedule.name
            func report(_ reason: String, advice: String) {
                check.report(DeployFinding(reason, .undecided(name), advice: advice))
            }
            if kind.declaresSchedule(name) { continue }
            let twin: Schedule? = kind.declaredSchedules.first {
                $0.action == schedule.action && $0.input == schedule.input
            }
            if schedule.isDeclared {
                report(
                    "the code no longer declares schedule \"\(name)\", which stalls the actor when it is due",
                    advice: "run `apus schedules cancel` after the deploy, or list a rename in `formerNames`")
            } else if let twin {
                report(
                    "schedule \"\(name)\" and the declared \"\(twin.name)\" would both call the same action",
                    advice: "give the declaration the name \"\(name)\" to replace that schedule")
            } else if earlier[name] == nil {
                report(
                    "`onWake` adds schedule \"\(name)\", which does not start while the actor is hibernated",
                    advice: "declare it in `Schedules`")
            }
        }
    }

    /// Reports to a replay check the values outside the state and the history that the code cannot read.
    private func checkPendingWork(_ check: ReplayFindings.Reporter) {
        let mailbox = parts.queues.mailbox
        // No code reads a default dead-letter queue.
        let queues = mailbox.counts.filter { actor.kind.deadLetters.source(ofDefault: $0.queue) == nil }
        let messages = (actor.hasRunEnded ? [] : queues).lazy.flatMap { mailbox.messages(in: $0.queue) }
        let queuesStorage = parts.queues.storage
        let invocations = parts.schedules.table.pendingInvocations
        let kind = actor.kind
        let connections = parts.connections.map { Array($0.table.openRecords.values) } ?? []
        let events = parts.events.retainedEvents
        let input = run.status.hasEnded ? nil : run.input
        let output = run.record.output
        actor.runUserCode(.value) {
            var findings = invocations.flatMap {
                PendingWork.action($0.action, input: $0.input).findings(
                    in: kind, failure: "a schedule cannot fire")
            }
            for message in messages {
                let found = PendingWork.message(queue: message.queue, body: message.body)
                    .findings(in: kind, failure: "a queued message cannot be delivered")
                // Report at once, because a long backlog could exhaust the memory or the timeout.
                for finding in found { check.report(finding) }
                check.restartTimeout()
            }
            if let failure = queuesStorage?.failure {
                findings.append(DeployFinding("the queued messages cannot be read: \(failure)"))
            }
            // The run may read its input after the point where the replay ends.
            if let input {
                findings += PendingWork.creation(input: input).findings(
                    in: kind, failure: "the run cannot read its input")
            }
            func review(
                _ value: [UInt8]?, as type: (any Codable.Type)?, _ subject: String, isState: Bool = false
            ) {
                guard let value, !value.isEmpty, let type else { return }
                findings += DeployFinding.findings(
                    in: value, as: type, subject: subject, state: isState ? .shared(for: type) : nil)
            }
            let types = kind.otherStoredTypes
            review(output, as: types["run output"], "the run's result")
            for connection in connections {
                review(connection.state, as: types["connection state"], "a connection's state", isState: true)
                review(connection.presence, as: types["connection presence"], "a connection's presence")
            }
            for (name, count) in kind.retainedEventCounts {
                for event in events.last(name, count: count) {
                    review(event.payload, as: kind.payloadType(of: name), "the retained event \"\(name)\"")
                }
            }
            findings.forEach(check.report)
        }
        // Remove the messages from memory. If the replay took one, it would wait for a commit that never
        // happens.
        for (queue, _) in queues where !actor.hasRunEnded { parts.queues.forget(queue) }
    }
}

extension LiveActor {
    var compatibility: CodeCompatibility { CodeCompatibility(actor: self) }
}
