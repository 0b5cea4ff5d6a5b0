import ApusBase

/// An actor that has a problem, and the commands that help it.
package struct ProblemExample: Sendable {
    /// The part of the actor that has the problem.
    package enum Subject: Sendable {
        case schedule(String)
        case endedSchedule(String)
        case pausedSchedule(String)
        /// A schedule that was due or firing when the actor was quarantined.
        case quarantinedSchedule(String, hasEnded: Bool)
        case fullQueue(String)
        case deadLetter(UInt64, queue: String)
        case rollback(UInt64, operation: String, canRetry: Bool)
        /// A rollback that may have been executed, and whose idempotency key has expired.
        case expiredRollback(operation: String)
        /// A rollback that an operator has completed while the run is paused.
        case completedRollback
    }

    /// Ends the stored reason of a run that waits for a newer format version.
    package static let upgradeStallSuffix: String =
        "; the run resumes automatically when the cluster is upgraded"

    package let address: ActorAddress
    package let status: RunStatus
    package var subject: Subject?
    package var message: String?
    /// Nil if the advice was not read. A failed or parked run then has no remedy that changes it.
    package var advice: ReadAdvice.Output?
    /// The commands that continue the closed children, which must continue before the run can.
    private var childRecoveries: [Remedy] = []

    package init(_ address: ActorAddress, status: RunStatus, subject: Subject? = nil) {
        self.address = address
        self.status = status
        self.subject = subject
    }

    package var isParked: Bool { status == .parked || status == .quarantined }

    /// Adapts the remedies to a closed child, whose failure `recover` would receive again.
    /// - Parameter childAdvice: Nil if the child could not be read.
    package mutating func addClosedChild(_ child: ReadAdvice.AwaitedChild, childAdvice: ReadAdvice.Output?) {
        let canContinue: Bool =
            advice?.permitsChildRecovery == true && childAdvice?.canContinueIfPermitted == true
        if canContinue, let address = ActorAddress(path: child.address) {
            childRecoveries.append(
                Remedy("Fix the cause, then continue the failed child run", "runs recover", at: address))
        } else {
            advice?.excludeRecovery(awaiting: child)
        }
    }

    package func remedies(for reason: ProblemReason) -> [Remedy] {
        // A parked or quarantined actor rejects the commands that run its code.
        if isParked, reason == .owedRollback || reason == .failedSchedule { return runRemedies }
        if let subject { return remedies(for: subject) }
        switch reason {
        case .failed, .quarantined, .stalled, .retrying, .paused, .parked, .backoff, .noWorker, .rollingBack:
            return runRemedies
        case .inDoubt: return doubtRemedies
        case .activeWithError:
            // The status describes one branch, so another can be waiting for its retry.
            let purpose: String = "If a step waits for its next attempt, fix the cause and retry it now"
            return [remedy(purpose, "runs retry"), remedy("Or read the run's history", "runs show")]
        case .owedRollback: return [remedy("List the rollbacks", "runs owed")]
        case .failedSchedule: return [remedy("List the firings", "schedules show")]
        case .fullQueue, .deadLetters: return [remedy("List the queues", "queues show")]
        case .undelivered:
            return [
                remedy(
                    "Fix the cause, then resend the messages", "queues resend"),
                remedy("Or delete them", "queues discard"),
            ]
        case .setAsideValues: return [remedy("Read the values in $apusSetAside", "actors show")]
        case .failedAnswer: return [remedy("Read the error, then retry in the conversation", "runs show")]
        case .approval: return [remedy("Read the tool call, then decide in the conversation", "runs show")]
        }
    }

    private func recovery(_ purpose: String) -> Remedy { remedy(purpose, "runs recover") }

    private func rewind(to target: String) -> Remedy {
        let purpose: String =
            "Fix the cause, then rewind if the results of earlier steps, which are kept, are still usable"
        return remedy(purpose, "runs rewind --rollback", ["--to": target])
    }

    private var restart: Remedy { remedy("Or roll the run back, and start over", "runs restart --rollback") }

    private var skips: [Remedy] {
        if advice?.heldMessages.isEmpty == true { return [] }
        return [remedy("Or, in a consumer, make its message a dead letter", "queues skip")]
    }

    /// Returns the command for a consumer that is busy with one message, but has no error.
    private func skips(blocking queue: String) -> [Remedy] {
        let busyStatuses: [RunStatus] = [.running, .sleeping, .waiting]
        guard busyStatuses.contains(status),
            let id = advice?.heldMessages.last(where: { $0.queue == queue })?.id
        else { return [] }
        let purpose: String = "If message \(id) blocks a consumer, roll it back and make it a dead letter"
        return [remedy(purpose, "queues skip", ["--queue": queue, "--message": "\(id)"])]
    }

    private var doubtRemedies: [Remedy] {
        guard let path = advice?.doubt else { return [remedy("Read the run's history", "runs show")] }
        let resumption: [Remedy] =
            status == .paused ? [remedy("Resume the run; the operation stays in doubt", "runs resume")] : []
        return resumption + [
            remedy(
                "If the operation has taken effect, record its result", "runs complete",
                ["--step": path, "--result": "@result.json"]),
            remedy("If it has not, attempt it again", "runs recover", ["--repeat": path]),
            remedy("Or, if it has not, fail it, which can fail the run", "runs fail", ["--step": path]),
        ]
    }

    private var failureRemedies: [Remedy] {
        guard let advice else { return [remedy("Read the run's history and its remedies", "runs show")] }
        let restarts: [Remedy] = advice.canRestart ? [restart] : []
        let closing: [Remedy] =
            advice.canClose == true ? [remedy("Or close the problem, and keep the actor", "runs cancel")] : []
        if advice.canContinue, !childRecoveries.isEmpty {
            return childRecoveries + [recovery("Then continue its parent")] + restarts
                + closing
        }
        if advice.canContinue, let target = advice.rewindTarget {
            let replay: Remedy = recovery("Or deploy code that handles the error, and continue")
            return [rewind(to: target), replay] + restarts + closing
        }
        if advice.canContinue {
            return [recovery("Fix the cause, then continue the run")] + restarts + closing
        }
        if advice.canRetryRollback {
            let retry: Remedy = recovery("Fix the cause, then retry the failed rollbacks")
            return [retry] + restarts + closing
        }
        var remedies: [Remedy] = [remedy("The run cannot be recovered; read its history", "runs show")]
        if let target = advice.rewindTarget { remedies.append(rewind(to: target)) }
        remedies += restarts
        guard closing.isEmpty, !advice.hasUnfinishedWork else { return remedies + closing }
        return remedies + [remedy("To close the problem, delete the actor and all its data", "actors delete")]
    }

    private var quarantineRemedies: [Remedy] {
        guard advice?.heldMessages.isEmpty == false else {
            return [remedy("Deploy a fix, then release the actor", "runs recover")] + skips
        }
        return [
            remedy("If its message causes the fault, make that a dead letter", "queues skip"),
            remedy("Or deploy a fix, then release the actor", "runs recover"),
        ]
    }

    private var parkingRemedy: Remedy {
        guard let advice else {
            return remedy("Read why the actor is parked, and its remedies", "actors show")
        }
        if advice.isPartlyRestored == true {
            return remedy("Check the source of the unfinished restore, then repeat it", "actors show")
        }
        if advice.hasUnreadableState == true {
            return remedy("Read the error, then deploy code that can decode the state", "actors show")
        }
        return remedy("Release the actor", "actors release")
    }

    private var retryRemedies: [Remedy] {
        let retry: Remedy = remedy("Fix the cause, then retry without the delay", "runs retry")
        if let path = advice?.retryingRollback {
            return [retry, remedy("Or fail the rollback, which stays owed", "runs fail", ["--step": path])]
        }
        guard status == .retrying else { return [remedy("Read the run's history", "runs show")] }
        return [retry, remedy("Or fail the step, which can fail the run", "runs fail")] + skips
    }

    private var runRemedies: [Remedy] {
        switch status {
        case .failed: return failureRemedies
        case .quarantined: return quarantineRemedies
        case .stalled where message?.hasSuffix(Self.upgradeStallSuffix) == true:
            let purpose: String = "Finish the upgrade, or restart a single node without --keep-format-version"
            return [Remedy(purpose, arguments: ["cluster", "upgrade"])]
        case .stalled: return [recovery("Deploy compatible code, then continue")]
        case .retrying, .rollingBack: return retryRemedies
        case .paused: return [remedy("Resume the run", "runs resume")]
        case .parked: return [parkingRemedy]
        default: return [remedy("Read the run's history", "runs show")]
        }
    }

    /// The command that must precede a redelivery, because a run that has ended accepts no messages.
    private var reopening: [Remedy] {
        if status == .cancelled, advice?.canRestart == true {
            return [
                remedy("The run is cancelled; to redeliver them, restart it first", "runs restart --rollback")
            ]
        }
        guard status == .cancelled || status == .failed else { return [] }
        return [remedy("The run has ended; to redeliver them, continue it first", "runs show")]
    }

    private func newFiring(_ purpose: String, of schedule: String) -> Remedy {
        remedy(purpose, "schedules run", ["--name": schedule])
    }

    private func remedies(for subject: Subject) -> [Remedy] {
        switch subject {
        case .schedule(let name):
            return [
                newFiring("Fix the cause, then run the schedule", of: name),
                remedy("Or pause it until then", "schedules pause", ["--name": name]),
            ]
        case .endedSchedule(let name):
            return [
                newFiring("Fix the cause, then repeat the action", of: name),
                remedy("Or dismiss the failure", "schedules cancel", ["--name": name]),
            ]
        case .pausedSchedule(let name):
            return [
                newFiring("Fix the cause, then run the schedule", of: name),
                remedy("Then resume it", "schedules resume", ["--name": name]),
            ]
        case .quarantinedSchedule(let name, let hasEnded):
            let stop: Remedy = remedy(
                "If this schedule causes the fault, stop it and discard any unfinished firing",
                hasEnded ? "schedules cancel" : "schedules pause", ["--name": name])
            return [stop, remedy("Then, or after you deploy a fix, release the actor", "runs recover")]
                + skips
        case .fullQueue(let queue):
            let purge: Remedy = remedy(
                "Or permanently delete all waiting messages, which does not unblock the run", "queues purge",
                ["--queue": queue])
            return runRemedies + skips(blocking: queue) + [purge]
        case .deadLetter(let id, let queue) where advice?.queuesWithFailedRequest?.contains(queue) == true:
            return [
                remedy(
                    "Read the failed requests, fix the cause, and then recover or repeat their senders",
                    "queues show", ["--queue": queue]),
                remedy("Or delete the first", "queues cancel", ["--queue": queue, "--message": "\(id)"]),
            ]
        case .deadLetter(let id, let queue):
            return [remedy("Read the dead letters", "queues show", ["--queue": queue])] + reopening + [
                remedy(
                    "Fix the cause, then redeliver them", "queues redeliver", ["--queue": queue]),
                remedy(
                    "Or correct the first", "queues redeliver",
                    ["--queue": queue, "--message": "\(id)", "--body": "@corrected.json"]),
                remedy("Or delete it", "queues cancel", ["--queue": queue, "--message": "\(id)"]),
            ]
        case .rollback(let id, let operation, let canRetry):
            let retry: Remedy = recovery("Fix the cause, then retry the rollback")
            let settle: Remedy = Self.settlement(
                ofRollback: id, of: operation, canRetry: canRetry, at: address)
            return canRetry ? [retry, settle] : [settle]
        case .expiredRollback(let operation): return Self.decisions(onRollbackOf: operation, at: address)
        case .completedRollback: return [Self.resumption(at: address)]
        }
    }

    /// Returns the commands that settle a rollback with an expired key, and that send it again.
    package static func decisions(onRollbackOf operation: String, at address: ActorAddress) -> [Remedy] {
        let path: String = "\(operation)/#0"
        return [
            remedy(
                "If the service has executed the rollback, record that", "runs complete", ["--step": path],
                at: address),
            remedy("If it has not, send the rollback again", "runs recover", ["--repeat": path], at: address),
        ]
    }

    /// Returns the command that finishes a rollback which an operator has completed in a paused run.
    package static func resumption(at address: ActorAddress) -> Remedy {
        remedy("The operation is already reversed; resume the run", "runs resume", [:], at: address)
    }

    /// Returns the command that records a reversal by hand. Only `complete` also changes the actor's state.
    package static func settlement(
        ofRollback id: UInt64, of operation: String, canRetry: Bool, at address: ActorAddress
    ) -> Remedy {
        guard canRetry else {
            return remedy(
                "Reverse the operation by hand, correct the actor's state, and record that", "runs resolve",
                ["--id": "\(id)", "--reason": "reversed by hand"], at: address)
        }
        let purpose: String = """
            If you have reversed the operation's external effects by hand, record that; this runs the \
            rollback's turn or commit, so do not correct the actor's state yourself
            """
        return remedy(purpose, "runs complete", ["--step": "\(operation)/#0"], at: address)
    }

    private func remedy(
        _ purpose: String, _ command: String, _ options: KeyValuePairs<String, String> = [:]
    ) -> Remedy { Self.remedy(purpose, command, options, at: address) }

    private static func remedy(
        _ purpose: String, _ command: String, _ options: KeyValuePairs<String, String>,
        at address: ActorAddress
    ) -> Remedy {
        Remedy(purpose, command, options: options.flatMap { Remedy.option($0.key, $0.value) }, at: address)
    }
}
